// The build and the npm package take their documents from `files` in package.json.

import { existsSync, globSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, test } from 'vitest';
import { MAIN } from '../fakes/instance.ts';

test('a build has the README and the guides, with no dead link', () => {
  const root = join(MAIN, '../..');
  const documents = globSync('{,.github/}**/*.md', { cwd: root });
  expect(documents).toEqual(
    expect.arrayContaining(['README.md', '.github/SECURITY.md', 'deploy/rotation.md']),
  );
  const dead = documents.flatMap((document) =>
    [...readFileSync(join(root, document), 'utf8').matchAll(/\]\((?!https?:|#)([^)#\s]+)/g)]
      .filter(([, target]) => !existsSync(join(root, dirname(document), target)))
      .map(([, target]) => `${document}: ${target}`),
  );
  expect(dead).toEqual([]);
});
