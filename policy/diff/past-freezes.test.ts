import { expect, it } from 'vitest';
import { file, NOW, RULE } from '../../test/fakes/approvals/quorum-policy.ts';
import { diffPolicies } from './diff.ts';

const DAY = { zone: 'UTC', from: '00:00', to: '23:00' };
const freeze = (terms: object) => [RULE, { ...RULE, id: 'freeze', effect: 'deny', ...terms }];
const until = (day: string) => freeze({ 'not-after': `${day}T00:00:00Z` });
const on = (dates: string[], more = {}) => freeze({ windows: [{ ...DAY, dates, ...more }] });
const except = (calendars?: string[]) => [{ ...RULE, windows: [{ ...DAY, except: calendars }] }];
const policy = (rules: object[]) =>
  file({ calendars: { past: ['2026-01-01'], future: ['2027-01-01'] }, rules });

// Today is 2026-11-23.
it.each([
  ['deleting an expired freeze', false, until('2026-11-23'), [RULE]],
  ['deleting a running freeze', true, until('2026-11-24'), [RULE]],
  ['ending a running freeze in the past', true, until('2026-11-24'), until('2026-11-23')],
  ['deleting a freeze on past dates', false, on(['2026-11-01..2026-11-22']), [RULE]],
  ['deleting a freeze on its last day', true, on(['2026-11-01..2026-11-23']), [RULE]],
  ['deleting a freeze that runs into today', true, on(['2026-11-22'], { from: '23:30' }), [RULE]],
  ['deleting an annual freeze', true, on(['01-01']), [RULE]],
  ['dropping the past dates of a freeze', false, on(['2026-01-01', '2027-01-01']), on(['2027-01-01'])],
  ['dropping a past exception', false, except(['past']), except()],
  ['dropping a future exception', true, except(['future']), except()],
])('%s is a gain: %s', (_change, isGain, old, next) => {
  const gains = (now?: number) => {
    const { diff } = diffPolicies(policy(old), policy(next), { now });
    return diff.access.some(({ change }) => change === 'gains');
  };
  expect(gains(NOW)).toBe(isGain);
  expect(gains(undefined)).toBe(true);
});
