// @module-tag heavy

/** Compares what the loader proves about two schedules with the instants at which they are open. */

import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { scheduleOverlap } from '../../../policy/rule/schedule-overlap.ts';
import { isOpenAtInstant } from '../../../policy/rule/windows.ts';
import { file, load, RULE } from '../../fakes/approvals/quorum-policy.ts';
import { runsOf } from '../../fakes/runner/property-runs.ts';

const of = fc.constantFrom;

// Daylight saving time ends in Berlin on Sunday, 31 October 2027, at 01:00 UTC.
const START = Date.parse('2027-10-27T00:00:00Z');
const INSTANTS = Array.from({ length: 9 * 48 }, (_, i) => START + i * 1_800_000);
const WINDOW = fc
  .record(
    {
      zone: of('Europe/Berlin', 'Europe/Berlin', 'Pacific/Kiritimati', 'Pacific/Pago_Pago'),
      from: of('00:00', '02:00', '02:30', '22:00'),
      to: of('02:30', '03:00', '22:00', '24:00'),
      days: of('mon-fri', 'sat', 'sun'),
      dates: of(['10-31'], ['2027-10-28..2027-10-30'], ['2027-11-01']),
      except: of(['freeze']),
    },
    { requiredKeys: ['zone', 'from', 'to'] },
  )
  .filter(({ from, to }) => from !== to);
const SCHEDULE = fc.record(
  {
    windows: fc.array(WINDOW, { minLength: 1, maxLength: 2 }),
    'not-before': of('2027-10-29T22:00:00Z', '2027-10-31T00:30:00Z'),
    'not-after': of('2027-10-31T01:00:00Z', '2027-10-31T01:30:00Z', '2027-11-05T00:00:00Z'),
  },
  { requiredKeys: ['not-after'] },
);

function scheduleOf(terms: object) {
  const policy = file({ calendars: { freeze: ['2027-10-30'] }, rules: [{ ...RULE, ...terms }] });
  return load(policy, { now: START, isInForce: true }).rules[0].dynamic.schedule;
}

it('calls two schedules apart only if they share no instant, and is certain only if they do', async () => {
  const seen = new Set<string>();
  const property = fc.property(SCHEDULE.map(scheduleOf), SCHEDULE.map(scheduleOf), (a, b) => {
    const overlap = scheduleOverlap(a, b, START, { left: 50_000_000 });
    seen.add(overlap);
    if (overlap === 'possible') return;
    const isShared = INSTANTS.some((now) => isOpenAtInstant(a, now) && isOpenAtInstant(b, now));
    expect(overlap).toBe(isShared ? 'certain' : 'none');
  });
  await fc.assert(property, { numRuns: runsOf(1500) });
  expect([...seen]).toEqual(expect.arrayContaining(['none', 'certain']));
}, 300_000);
