/**
 * Checks that only the storage layer knows how state is encoded in another field. import-graph.ts keeps other code from
 * importing the encoders. This file keeps it from spelling an encoding itself, or from reading a column directly.
 */

import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { productFiles, withoutComments } from '../source-files.ts';

const root = fileURLToPath(new URL('../../../', import.meta.url));
const sources = productFiles(root)
  .filter((path) => path.startsWith('broker/'))
  .map((path) => ({ path, code: withoutComments(readFileSync(join(root, path), 'utf8')) }));

function filesWith(pattern: RegExp): string[] {
  return sources.filter(({ code }) => pattern.test(code)).map(({ path }) => path);
}

test.each([
  ['encodings/state-mark.ts', /[+\]-]00:00/],
  ['encodings/rotation-confirmation.ts', /['`^]confirmed (\$\{[\w.]*[vV]ersion\}`|['(])/],
  ['encodings/destruction-items.ts', /['`](despite reads|without |refused )['`]/],
  ['tables/object-dismissals.ts', /['`]dismissed (\$\{JSON|')/],
  ['tables/earlier-member-rows.ts tables/restore-rows.ts', /\$\.members/],
])('only %s spells its encoding', (owners, spelling) => {
  expect(filesWith(spelling).sort()).toEqual(owners.split(' ').map((owner) => `broker/state/${owner}`));
});

test('only the storage layer runs SQL on the state', () => {
  const outside = filesWith(/\.sql\(/).filter((path) => !path.startsWith('broker/state/'));
  // It compares the token and PIN tables as opaque text. None of them has an encoding.
  expect(outside).toEqual(['broker/server/standby.ts']);
});

test('no encoding is added: new state gets a record or a table (docs/contributing/extending.md)', () => {
  expect(readdirSync(join(root, 'broker/state/encodings')).sort()).toEqual([
    'approval-facts.ts',
    'destruction-items.ts',
    'extra-usages.ts',
    'rotation-confirmation.ts',
    'state-mark.ts',
  ]);
});
