/** Every runbook is indexed, and product messages name only runbooks that exist. */

import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { productFiles } from './source-files.ts';

const ROOT = fileURLToPath(new URL('../../', import.meta.url));
const read = (path: string): string => readFileSync(`${ROOT}${path}`, 'utf8');
const RUNBOOKS = readdirSync(`${ROOT}docs/runbooks`).filter((name) => name !== 'README.md');

test.each(RUNBOOKS)('the runbook %s is listed in the runbook index', (name) => {
  expect(read('docs/runbooks/README.md')).toContain(`](${name})`);
});

test('every runbook that a message names exists', () => {
  const named = productFiles(ROOT).flatMap((path) => read(path).match(/docs\/runbooks\/[\w-]+\.md/g) ?? []);
  expect(named.length).toBeGreaterThan(3);
  expect(named.filter((path) => !existsSync(`${ROOT}${path}`))).toEqual([]);
});
