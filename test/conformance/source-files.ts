/** What is written by hand in this repository, and what its files import. */

import { readdirSync, readFileSync } from 'node:fs';
import { join, posix } from 'node:path';

/** One import statement, as written. */
export interface Arrow {
  /** Path in the repository. */
  readonly from: string;
  /** Path in the repository, or the bare specifier of a package or built-in module. */
  readonly to: string;
}

// The formatter puts every import and export statement at the start of a line, which keeps text inside comments
// and strings from being read as one. Type positions may say `import('x').T`; that is an arrow as well.
const STATEMENT = /^(?:import|export)\b(?:[^;'"`]*?\bfrom)?\s*['"]([^'"\n]+)['"]/gm;
const CALL = /(?<![.\w$])(?:import|require)\s*\(\s*(['"])([^'"\n]+)\1\s*\)/g;
const COMPUTED = /(?<![.\w$])(?:import|require)\s*\((?!\s*['"])/;

/** The arrows of one file. @throws Error for an import whose target is computed: no rule could judge it */
export function arrowsOf(from: string, source: string): readonly Arrow[] {
  const code = withoutComments(source);
  if (COMPUTED.test(code)) throw new Error(`${from} imports something computed: name it in a string literal`);
  return targetsOf(from, code).map((to) => ({ from, to }));
}

export function targetsOf(from: string, code: string): readonly string[] {
  return [...code.matchAll(STATEMENT), ...code.matchAll(CALL)]
    .map((match) => match.at(-1) ?? '')
    .map((specifier) => (specifier.startsWith('.') ? posix.join(posix.dirname(from), specifier) : specifier));
}

/** Whole-line and block comments at the start of a line: what a formatted file has; others cannot look like an import. */
export function withoutComments(source: string): string {
  return source
    .replace(/^\s*\/\*[\s\S]*?\*\//gm, '')
    .replace(/^\s*\/\/.*$/gm, '')
    .replace(/\s\/\/ .*$/gm, '');
}

/** All product source below the repository: no tests, no generated message types. */
export function productFiles(root: string): readonly string[] {
  return sourceFiles(root, ['broker', 'policy', 'hsm-adapters']).filter((path) => !path.endsWith('.test.ts'));
}

/** What is written by hand below some folders, unit tests included. */
export function sourceFiles(root: string, folders: readonly string[]): readonly string[] {
  return folders.flatMap((top) =>
    readdirSync(join(root, top), { recursive: true, encoding: 'utf8' })
      .map((path) => posix.join(top, path.replaceAll('\\', '/')))
      .filter((path) => path.endsWith('.ts') && !path.startsWith('broker/proto/gen/')),
  );
}

export function readArrows(root: string): readonly Arrow[] {
  return productFiles(root).flatMap((path) => arrowsOf(path, readFileSync(join(root, path), 'utf8')));
}
