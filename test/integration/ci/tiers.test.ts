/** Follows each tier from .ci/run to the files that vitest selects. */

import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, globSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, matchesGlob, relative } from 'node:path';
import { afterAll, expect, test } from 'vitest';

const ROOT = join(import.meta.dirname, '../../..');
const output = (program: string, ...args: string[]): string =>
  execFileSync(join(ROOT, program), args, { cwd: ROOT, encoding: 'utf8' }).trim();

// In this copy, deploy/bootstrap.sh only prints its arguments.
const copy = mkdtempSync(join(tmpdir(), 'lastmile-tiers-'));
afterAll(() => rmSync(copy, { recursive: true }));
for (const path of ['.ci', 'package.json']) cpSync(join(ROOT, path), join(copy, path), { recursive: true });
mkdirSync(join(copy, 'deploy'));
writeFileSync(join(copy, 'deploy/bootstrap.sh'), 'echo "$@"\n');

const selected: { file: string; projectName: string }[] = JSON.parse(
  output('node_modules/.bin/vitest', 'list', '--filesOnly', '--json'),
);
const everyFile = globSync('**/*.test.{ts,mts,cts}', {
  cwd: ROOT,
  exclude: ['**/node_modules', 'dist', 'release'],
}).sort();

function suitesOf(...tier: string[]): string[] {
  const suites = output('.ci/run', ...tier, '--list').split(' ');
  return suites.filter((suite) => !['checks', 'linters', 'site', 'fresh'].includes(suite));
}

function filesOf(suite: string): string[] {
  const tier = suite === 'counterparts' ? '--slow' : '--full';
  const { stdout } = spawnSync(join(copy, '.ci/run'), [tier, suite], { encoding: 'utf8' });
  const patterns: string[] = stdout.match(/(?<=--project[= ])\S+/g) ?? [];
  return selected
    .filter(({ projectName }) => patterns.some((pattern) => matchesGlob(projectName, pattern)))
    .map(({ file }) => relative(ROOT, file));
}

test('each test file except the slow counterparts is in either the default or the slow tier', () => {
  const files = [...suitesOf(), ...suitesOf('--slow')].flatMap(filesOf);
  expect(files.sort()).toEqual(everyFile.filter((file) => !file.startsWith('test/counterparts/slow/')));
});

test('the full run has each test file once', () => {
  expect(suitesOf('--full').flatMap(filesOf).sort()).toEqual(everyFile);
});

test('the shards of the slow tier select each of its steps and files once', () => {
  const lines = ['1/2', '2/2'].flatMap((shard) =>
    output('.ci/run', '--slow', '--shard', shard, '--list').split('\n'),
  );
  const work = lines.flatMap((line) => {
    const [suite, ...filters] = line.split(' ');
    if (filters.length === 0) return suite;
    // Vitest runs every file whose path contains a filter.
    return filesOf(suite).filter((file) => filters.some((filter) => file.includes(filter)));
  });
  expect(work.sort()).toEqual(['checks', 'site', 'fresh', ...suitesOf('--slow').flatMap(filesOf)].sort());
});
