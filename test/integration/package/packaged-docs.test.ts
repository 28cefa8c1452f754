// The build and the npm package take their documents from `files` in package.json.

import { execFileSync } from 'node:child_process';
import { globSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, test } from 'vitest';
import { MAIN } from '../../fakes/instance/instance.ts';

const CLONE = join(import.meta.dirname, '../../..');
const BUILD = join(MAIN, '../..');

/** Without dist/, which is a build. */
function packedByNpm() {
  const listing = execFileSync('npm', ['pack', '--dry-run', '--json', '--ignore-scripts'], {
    cwd: CLONE,
    stdio: 'pipe',
  });
  const [{ files }] = Object.values(JSON.parse(String(listing)));
  return files.map(({ path }) => path).filter((path) => !path.startsWith('dist/'));
}

test.each([
  ['a build', BUILD, () => globSync('{,.github/,docs/.vitepress/}**', { cwd: BUILD })],
  ['the npm package', CLONE, packedByNpm],
])('%s has the README and the guides, with no dead link and nothing of the site', (_, root, list) => {
  const files = list();
  expect(files.filter((path) => path.includes('.vitepress/'))).toEqual([]);
  const documents = files.filter((path) => path.endsWith('.md'));
  expect(documents).toEqual(
    expect.arrayContaining(['README.md', '.github/SECURITY.md', 'docs/guides/rotate-keys.md']),
  );
  const isPresent = (path) => files.some((file) => `${file}/`.startsWith(join(path, '/')));
  const dead = documents.flatMap((document) =>
    [...readFileSync(join(root, document), 'utf8').matchAll(/\]\((?!https?:|#)([^)#\s]+)/g)]
      .filter(([, target]) => !isPresent(join(dirname(document), target)))
      .map(([, target]) => `${document}: ${target}`),
  );
  expect(dead).toEqual([]);
});
