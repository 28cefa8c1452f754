import { beforeEach, expect, it } from 'vitest';
import { ExpectedPatterns } from './expected.ts';

const workload = 'spiffe://example.org/ci';
const at = (ms: number) => new Date(ms).toISOString();
const PATTERN = {
  id: 'p',
  signals: ['new-network', 'canary'],
  workloads: [workload],
  max: 1,
  since: at(10),
  until: at(20),
  by: 'alice',
  reason: 'planned',
};
const FINDING = { signal: 'new-network', workload, count: 1, lastAt: 15 };
let patterns: ExpectedPatterns;
beforeEach(() => {
  patterns = new ExpectedPatterns();
  patterns.put(PATTERN);
});

it('covers no more findings than its maximum', () => {
  expect([patterns.cover(FINDING), patterns.cover(FINDING)]).toEqual([PATTERN, undefined]);
});

it('counts the findings that it covered at other brokers', () => {
  patterns.usedElsewhere = () => 1;
  expect(patterns.cover(FINDING)).toBeUndefined();
});

it.each([
  ['a canary, even if it names that signal', { signal: 'canary' }],
  ['another signal', { signal: 'first-use' }],
  ['another workload', { workload: `${workload}-2` }],
  ['a finding before its start', { lastAt: 9 }],
  ['a finding at its expiry', { lastAt: 20 }],
])('does not cover %s', (_what, difference) => {
  expect(patterns.cover({ ...FINDING, ...difference })).toBeUndefined();
});

it("stays ended when a peer's older copy arrives", () => {
  patterns.put({ ...PATTERN, until: at(12) });
  patterns.put(PATTERN);
  expect(patterns.cover(FINDING)).toBeUndefined();
  expect(patterns.stillCovers({ ...FINDING, pattern: 'p' }, 1, 15)).toBe(false);
});
