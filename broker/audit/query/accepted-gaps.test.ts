import { expect, it } from 'vitest';
import { gapsIn } from '../history/log-gaps.ts';
import { PrunedSummary } from '../retention/pruned-summary.ts';
import { acceptedGapIn, copiedGapEntry, coveringGap, widestGaps } from './accepted-gaps.ts';

const time = (ms: number) => new Date(ms).toISOString();
const interval = (since: number, until: number, origin = 'a') => ({
  origin,
  since: time(since),
  until: time(until),
});
const gap = (since: number, until: number, origin = 'a') => ({
  ...interval(since, until, origin),
  ...{ by: 'alice', at: time(100), leaf: 7, reason: 'INC-1' },
});
const REQUEST = {
  ...{ kind: 'method', operation: 'Admin.AcceptGap', decision: 'allow', subject: 'alice', performed: 'yes' },
  detail: { ...interval(1, 2), at: time(100), why: 'INC-1', begun: 7, isChanged: true },
};

it('covers an interval exactly if each of its instants is accepted for the same log', () => {
  const ends = [0, 1, 2, 3, 4];
  const pairs = ends.flatMap((since) => ends.slice(since).map((until) => [since, until] as const));
  for (const one of pairs) {
    for (const other of pairs) {
      const accepted = widestGaps([gap(...one), gap(...other), gap(0, 9, 'b')]);
      const isAccepted = (ms: number) => [one, other].some(([since, until]) => since <= ms && ms <= until);
      const covered = pairs.filter((needed) => coveringGap(interval(...needed), accepted));
      expect(covered).toEqual(
        pairs.filter(([since, until]) => ends.slice(since, until + 1).every(isAccepted)),
      );
    }
  }
});

it.each([
  ['pruned', { prunedBefore: 256, retainedSince: time(50) }, interval(0, 50)],
  ['lost', { losses: [{ leaf: 3, since: time(10), until: time(50) }] }, interval(10, 50)],
  ['restored', { restoredAt: time(50), predecessor: 'old' }, interval(0, 50, 'old')],
])('a %s gap is accepted if its part within the period is', (cause, start, missing) => {
  const acceptedGaps = [gap(20, 50, missing.origin)];
  const gaps = (period: object) => gapsIn({ ...start, origin: 'a', acceptedGaps }, period, '');
  expect(gaps({ since: time(20) })).toMatchObject([{ cause, interval: missing, accepted: { by: 'alice' } }]);
  expect(gaps({ since: time(19) })).toEqual([{ cause, interval: missing, message: expect.any(String) }]);
});

it('reads an acceptance only from a request that took effect, or from its copy', () => {
  expect(acceptedGapIn(REQUEST)).toEqual(gap(1, 2));
  expect(acceptedGapIn(copiedGapEntry(gap(1, 2)))).toEqual(gap(1, 2));
  for (const more of [{ performed: 'no' }, { performed: 'unknown' }, { kind: 'key-use' }]) {
    expect(acceptedGapIn({ ...REQUEST, ...more })).toBeUndefined();
  }
  for (const more of [{ isChanged: false }, { until: time(101) }, { since: '' }, { since: time(3) }]) {
    expect(acceptedGapIn({ ...REQUEST, detail: { ...REQUEST.detail, ...more } })).toBeUndefined();
  }
});

it.each([REQUEST, copiedGapEntry(gap(1, 2))])('pruning keeps the entry $operation', (entry) => {
  const summary = new PrunedSummary(undefined);
  summary.add({ ...entry, time: time(100) }, Buffer.from(JSON.stringify(entry)));
  expect(Buffer.from(summary.body()).toString()).toContain('INC-1');
});
