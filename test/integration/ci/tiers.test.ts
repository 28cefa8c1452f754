/** Follows each tier from .ci/run through package.json to the files that vitest selects. */

import { execFileSync } from 'node:child_process';
import { globSync, readFileSync } from 'node:fs';
import { join, matchesGlob, relative } from 'node:path';
import { expect, test } from 'vitest';

const ROOT = join(import.meta.dirname, '../../..');
const output = (program: string, ...args: string[]): string =>
  execFileSync(join(ROOT, program), args, { cwd: ROOT, encoding: 'utf8' }).trim();

const { scripts } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'));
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
  const script: string = scripts[suite === 'unit' ? 'test' : `test:${suite}`];
  const patterns: string[] = script.match(/(?<=--project '?)[^' ]+/g) ?? [];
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
