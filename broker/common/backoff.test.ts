import { expect, it } from 'vitest';
import { backoffMs } from './backoff.ts';

it('doubles the pause up to its limit', () => {
  const pauses = [0, 1, 2, 3, 5000].map((retries) => backoffMs({ firstMs: 50, longestMs: 300 }, retries));
  expect(pauses).toEqual([50, 100, 200, 300, 300]);
  expect(backoffMs({ firstMs: 0, longestMs: 300 }, 5000)).toBe(0);
});

it('takes the jitter off, also at the limit', () => {
  const backoff = { firstMs: 50, longestMs: 300, jitter: 0.5 };
  expect([0, 1].map((random) => backoffMs(backoff, 9, () => random))).toEqual([300, 150]);
});
