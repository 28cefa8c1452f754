import { expect, it } from 'vitest';
import type { Limit } from '../../../policy/decision.ts';
import { limitFailure } from './limit-failure.ts';
import { type Exhaustion, RuleRefusals } from './rule-refusals.ts';

const LIFE: Limit = { id: 'r/key', max: 3, perMs: undefined, by: 'key', unit: 'calls', window: 'smooth' };
const HOURLY: Limit = { ...LIFE, id: 'hourly/key', perMs: 3_600_000 };
const MONTHLY: Limit = { ...LIFE, name: 'releases', calendar: { unit: 'month', zone: 'Europe/Berlin' } };
const period = {
  name: '2027-01',
  isUsable: true,
  resetsAt: Date.parse('2027-01-31T23:00Z'),
  waitMs: 1,
  isPostponed: false,
};
const exhausted = (limit: Limit, retryAfterMs?: number, more = {}): Exhaustion => ({
  kind: 'exhausted',
  limit,
  retryAfterMs,
  ...more,
});

it.each([
  [
    'the limit releases (3 a month) is used up until 1 February 2027, 00:00 Europe/Berlin (in 30 days)',
    exhausted(MONTHLY, 2_584_711_478, { period }),
    { limit: 'releases', retry_after: '2584711.478s' },
  ],
  [
    "the next month opens late, because the broker's clock is uncertain; try again in 60 seconds",
    exhausted(MONTHLY, 60_000, { period: { ...period, isPostponed: true } }),
    { limit: 'releases', retry_after: '60s' },
  ],
  [
    'the limit of the rule hourly (3 per 1h) is used up: try again in 1 second',
    exhausted(HOURLY, 0.2),
    { limit: 'hourly', retry_after: '0.001s' },
  ],
  ['the limit of the rule r (3 in total) is used up, and never recovers', exhausted(LIFE), { limit: 'r' }],
  [
    '(3 bytes per 1h) is smaller than this request',
    exhausted({ ...HOURLY, unit: 'bytes' }),
    { limit: 'hourly' },
  ],
])('a refusal says "%s"', (message, refusal, metadata) => {
  const failure = limitFailure(refusal);
  expect(failure.message).toContain(message);
  expect(failure.metadata).toEqual(metadata);
});

it('a refusal under several rules names the limit that recovers first', () => {
  const refusals = new RuleRefusals();
  for (const one of [exhausted(LIFE), exhausted(MONTHLY, 9), exhausted(HOURLY, 5), exhausted(LIFE)])
    refusals.add('r', one);
  expect(refusals.soonest?.limit).toBe(HOURLY);
});
