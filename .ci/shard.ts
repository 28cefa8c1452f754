/**
 * Prints one shard of the slow tier for .ci/run, with a line `SUITE [FILE ...]` for each of its suites.
 * Usage: node .ci/shard.ts K N SUITE ...
 *
 * The work is laid out in the tier's order and cut into N runs of equal time. A shard thus has few suites, and enough
 * files of each to fill the processors. The times are those in slow-times.json, which only record-times.ts changes, so
 * that every machine cuts alike. Work without a recorded time gets an estimate.
 */

import { hash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { listTestFiles, type TestFile } from './test-files.ts';

/** A step, or one file of a suite. */
interface Work {
  readonly suite: string;
  readonly path?: string;
  readonly seconds: number;
}

const ROOT = join(import.meta.dirname, '..');

const RECORDED: Readonly<Record<string, number>> = JSON.parse(
  readFileSync(join(import.meta.dirname, 'slow-times.json'), 'utf8'),
);

/** Rough times on two cores of the steps that are not Vitest suites. */
const STEP_SECONDS = new Map([
  ['checks', 90],
  ['site', 90],
  ['fresh', 600],
]);

/** What a file adds to its suite's time while others run beside it, roughly. The first match counts. */
const FILE_SECONDS = [
  { file: /^test\/(simulator\/planted|with-tools\/container)\//, seconds: 180 },
  { file: /^test\/(journeys|with-tools\/deploy)\//, seconds: 80 },
  { file: /^test\/(with-tools|fault)\//, seconds: 35 },
];
const OTHER_FILE_SECONDS = 15;

function estimate({ path }: TestFile): number {
  const seconds = FILE_SECONDS.find((kind) => kind.file.test(path))?.seconds ?? OTHER_FILE_SECONDS;
  // Such a file takes minutes, or has the machine to itself.
  const isSlow = /^\/\/ @module-tag (starts-first|alone)$/m.test(readFileSync(join(ROOT, path), 'utf8'));
  return isSlow ? 2 * seconds : seconds;
}

function workOf(suite: string, files: readonly TestFile[]): Work[] {
  const seconds = STEP_SECONDS.get(suite);
  if (seconds !== undefined) return [{ suite, seconds: RECORDED[suite] ?? seconds }];
  const own = files.filter((file) => file.suite === suite);
  if (own.length === 0) throw new Error(`the suite ${suite} has no test files, and is not in STEP_SECONDS`);
  // Mix the folders, so that a wrong estimate for one of them is spread over the shards.
  own.sort((a, b) => (hash('sha256', a.path) < hash('sha256', b.path) ? -1 : 1));
  return own.map((file) => ({ ...file, seconds: RECORDED[file.path] ?? estimate(file) }));
}

/** Returns the work whose midpoint is in shard `index` of `count`, counted from 1. */
function shardOf(all: readonly Work[], index: number, count: number): Work[] {
  const total = all.reduce((sum, { seconds }) => sum + seconds, 0);
  const shard: Work[] = [];
  let start = 0;
  for (const work of all) {
    const midpoint = start + work.seconds / 2;
    if (Math.floor((midpoint * count) / total) + 1 === index) shard.push(work);
    start += work.seconds;
  }
  return shard;
}

const [index, count, ...suites] = process.argv.slice(2);
const files = listTestFiles(ROOT);
const all = [...new Set(suites)].flatMap((suite) => workOf(suite, files));
const shard = shardOf(all, Number(index), Number(count));
for (const [suite, work] of Map.groupBy(shard, (each) => each.suite)) {
  const paths = work.flatMap(({ path }) => path ?? []).sort();
  process.stdout.write(`${[suite, ...paths].join(' ')}\n`);
}
