/** A rule's votes, limits, guards and hours hold under random policies and edits. See docs/contributing/fault-tests.md. */

import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, it } from 'vitest';
import { IS_FULL } from '../../fakes/runner/property-runs.ts';
import { SEED } from '../../fakes/runner/seed.ts';
import { EDITS } from './edits.ts';
import type { Report } from './trial.ts';

const HERE = import.meta.dirname;
const SEEDS = IS_FULL ? 100 : 12;

const TERMS = [
  'quorum',
  "tenant's quorum",
  'waiting period',
  'inline limit',
  'named limit',
  'unique guard',
  'monotonic guard',
  'window',
  'dates',
  'wildcard',
  'condition on key',
  'condition on workload',
  'condition on request',
  'content constraint',
  'dry run',
  'emergency rule',
  "tenant's rule",
  'several rules',
  'exception for alternative',
  "exception for tenant's alternative",
  'exception for emergency',
];

/** Virtual time needs a process of its own. */
function run(seeds: string): Promise<Report> {
  return new Promise((resolve, reject) => {
    execFile(process.execPath, [join(HERE, 'main.ts'), '--json', '--seeds', seeds], (_error, out, err) => {
      if (out === '') reject(new Error(err));
      else resolve(JSON.parse(out));
    });
  });
}

describe('under random policies', () => {
  let report: Report;
  const countOf = (name: string) => report.counts[name] ?? 0;

  beforeAll(async () => {
    report = await run(`${(SEED - 1) * SEEDS + 1}-${SEED * SEEDS}`);
  }, 1_200_000);

  it("no request gets a result without each covering rule's votes, limits, guards and hours", () => {
    expect(report.violations).toEqual([]);
  });

  it('the broker accepts most edits, and on every path', () => {
    expect(countOf('accepted')).toBeGreaterThan(countOf('refused'));
    for (const path of ['reload', 'restart', 'tenants apply'])
      expect(countOf(`accepted by ${path}`), path).toBeGreaterThanOrEqual(10);
  });

  // These two mostly make a policy that the broker must refuse.
  const harmless = Object.keys(EDITS).filter(
    (name) => !/^(withdraw an alternative|change a period)$/.test(name),
  );

  it.each(harmless)('the broker accepts the edit: %s', (name) => {
    expect(countOf(`accepted: ${name}`)).toBeGreaterThanOrEqual(3);
  });

  it.each(TERMS)('requests succeed with: %s', (term) => {
    expect(countOf(`signed: ${term}`)).toBeGreaterThanOrEqual(5);
  });

  it('requests reach the ends of their limits and windows', () => {
    expect(countOf('denied: RATE_LIMITED')).toBeGreaterThanOrEqual(100);
    expect(countOf('denied: POLICY_DENIED')).toBeGreaterThanOrEqual(100);
  });
});

it('the judge imports nothing from the product', () => {
  const importsOf = (file: string) =>
    readFileSync(join(HERE, file), 'utf8').match(/(?<=from |import\()'.*'/g);
  expect(importsOf('judge.ts')).toEqual(["'./rules.ts'"]);
  expect(importsOf('rules.ts')).toBeNull();
});
