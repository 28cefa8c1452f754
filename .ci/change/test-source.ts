/** Reads which modules a test imports, and which pages and other files it names. */

import { existsSync, readFileSync } from 'node:fs';
import { join, posix } from 'node:path';
import { targetsOf } from '../../test/conformance/source-files.ts';
import type { TestFile } from '../test-files.ts';

export interface TestSource extends TestFile {
  /** Only the direct imports. */
  readonly imports: readonly string[];
  /** The test's own helpers, at any depth. The shared harness in test/fakes/ is not among them. */
  readonly helpers: readonly string[];
  /** The text of the test and its helpers. */
  readonly text: string;
}

const HELPER = /^test\/(?!fakes\/).*\.ts$/;

export function readTestSource(root: string, file: TestFile): TestSource {
  const read = (path: string): string => readFileSync(join(root, path), 'utf8');
  const paths = new Set([file.path]);
  // A Set's iterator also visits what is added on the way.
  for (const path of paths) {
    const helpers = targetsOf(path, read(path)).filter((target) => HELPER.test(target));
    for (const helper of helpers.filter((each) => existsSync(join(root, each)))) paths.add(helper);
  }
  return {
    ...file,
    imports: targetsOf(file.path, read(file.path)),
    helpers: [...paths].slice(1),
    text: [...paths].map(read).join('\n'),
  };
}

/** True if the test completes a template such as `docs/guides/${page}.md` with a string that names this page. */
function namesByTemplate(text: string, page: string): boolean {
  const folders = text.match(/docs\/(?:[\w-]+\/)*(?=\$\{)/g) ?? [];
  const names = folders
    .filter((folder) => page.startsWith(folder))
    .map((folder) => page.slice(folder.length));
  return names.some((name) => text.includes(`'${name}'`) || text.includes(`'${name.replace(/\.md$/, '')}'`));
}

/** True if the test names this page, script or data file. */
export function namesFile({ text }: TestSource, path: string): boolean {
  // Tests write files of their own with names such as README.md.
  const isAtRoot = posix.dirname(path) === '.';
  if (isAtRoot) {
    return [`../${path}'`, `ROOT, '${path}'`, `read('${path}')`].some((form) => text.includes(form));
  }
  return text.includes(path) || namesByTemplate(text, path);
}
