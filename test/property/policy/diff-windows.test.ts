// @module-tag heavy

/**
 * Compares the diff's verdict on time windows with brute force. The oracle shares no code with the policy engine: it
 * reads each written window against the wall clock, hour by hour, around a year's end and the daylight saving changes.
 */

import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { diffPolicyTexts } from '../../../policy/diff/diff.ts';
import { possibleGain } from '../../../policy/diff/restrictive-change.ts';
import { readPolicyText } from '../../../policy/load/policy-text.ts';

const RUNS = 250;
const ZONES = ['Europe/Berlin', 'America/New_York', 'UTC'];
const DAYS = ['mon', 'tue', 'wed', 'thu', 'fri', 'sat', 'sun'];
const DATES = [
  '2027-03-14',
  '2027-03-27..2027-03-28',
  '2027-03-20..2027-04-02',
  '2027-10-31',
  '2027-11-06..2027-11-07',
];
const ANNUAL = ['03-28', '10-31', '12-31', '01-01'];
const HOURS = [1, 2, 3, 8, 18, 22];

/** For each zone, the wall clock at the same instants. */
const CLOCKS = Object.fromEntries(
  ZONES.map((zone) => {
    const clocks = ['2027-03-08', '2027-10-18', '2027-12-13'].flatMap((start) =>
      Array.from({ length: 28 * 24 }, (_, hours) => {
        const at = Temporal.Instant.from(`${start}T00:30Z`).add({ hours }).toZonedDateTimeISO(zone);
        const date = at.toPlainDate();
        const [eve, today] = [date.subtract({ days: 1 }), date].map((one) => ({
          date: one.toString(),
          day: DAYS[one.dayOfWeek - 1],
        }));
        return { hour: at.hour, eve, today };
      }),
    );
    return [zone, clocks];
  }),
);

function isListed(dates: string[], { date }): boolean {
  return dates.some((text) => {
    const [first, last = first] = text.split('..');
    return text === date.slice(5) || (text.length > 5 && first <= date && date <= last);
  });
}

function isOpen({ zone, days, from, to, dates, except = [] }, instant: number): boolean {
  const { hour, eve, today } = CLOCKS[zone][instant];
  const isInHours = from < to ? from <= hour && hour < to : hour >= from || hour < to;
  if (!isInHours) return false;
  const start = hour < from ? eve : today;
  if (isListed(except, start) || isListed(except, today)) return false;
  return days.includes(start.day) && (dates === undefined || isListed(dates, start));
}

function opensMore(old, next): boolean {
  const isAnyOpen = (windows, instant: number) => windows.some((one) => isOpen(one, instant));
  return CLOCKS.UTC.some((_, instant) => isAnyOpen(next, instant) && !isAnyOpen(old, instant));
}

function policyOf(windows, effect: string) {
  const time = (hour: number) => `${String(hour).padStart(2, '0')}:00`;
  const written = windows.map(({ days, from, to, except, ...rest }, i) => ({
    ...rest,
    days: days.join(),
    from: time(from),
    to: time(to),
    except: except && [`c${i}`],
  }));
  const calendars = Object.fromEntries(windows.map(({ except = ['01-01'] }, i) => [`c${i}`, except]));
  const free = { id: 'free', workloads: ['spiffe://example.org/w'], keys: ['k'], operations: ['sign'] };
  const rules = [{ ...free, id: 'timed', effect, windows: written }, ...(effect === 'deny' ? [free] : [])];
  return readPolicyText(Buffer.from(JSON.stringify({ version: 1, calendars, rules })), { isInForce: true });
}

function arbitraryPair(zones: string[], dates: string[]) {
  const someDates = fc.option(fc.subarray(dates, { minLength: 1, maxLength: 3 }), {
    nil: undefined,
    freq: 2,
  });
  const window = fc.record({
    zone: fc.constantFrom(...zones),
    days: fc.oneof(fc.constant(DAYS), fc.subarray(DAYS, { minLength: 1 })),
    from: fc.constantFrom(0, ...HOURS),
    to: fc.constantFrom(24, ...HOURS),
    dates: someDates,
    except: someDates,
  });
  const windows = fc.array(window, { minLength: 1, maxLength: 3 });
  const field = fc.constantFrom('zone', 'days', 'from', 'to', 'dates', 'except');
  // Unrelated lists nearly always differ both ways, so the second one is an edit of the first.
  return fc
    .tuple(windows, window, fc.array(field, { minLength: 1, maxLength: 2 }))
    .map(([[first, ...rest], donor, fields]) => [
      [first, ...rest],
      [...rest, { ...first, ...Object.fromEntries(fields.map((name) => [name, donor[name]])) }],
    ])
    .filter((pair) => pair.flat().every(({ from, to }) => from !== to));
}

/** Returns both directions of the change, for an allow rule and for a deny rule. */
function verdicts(pair) {
  const opens = [opensMore(pair[0], pair[1]), opensMore(pair[1], pair[0])];
  return ['allow', 'deny'].flatMap((effect) => {
    const texts = pair.map((windows) => policyOf(windows, effect));
    return [0, 1].map((i) => {
      const { diff } = diffPolicyTexts(texts[i], texts[1 - i]);
      return {
        isGain: opens[effect === 'allow' ? i : 1 - i],
        byDiff: diff.access.some(({ change }) => change === 'gains'),
        byProof: possibleGain(texts[i], texts[1 - i]) !== undefined,
      };
    });
  });
}

test('no change of windows that allows a new hour passes as restrictive, in any zones and with annual dates', async () => {
  const seen = { gains: 0, restrictions: 0 };
  const property = fc.property(arbitraryPair(ZONES, [...DATES, ...ANNUAL]), (pair) => {
    for (const { isGain, byDiff, byProof } of verdicts(pair)) {
      if (isGain) expect({ byDiff, byProof }).toEqual({ byDiff: true, byProof: true });
      if (isGain) seen.gains++;
      if (!byDiff) seen.restrictions++;
    }
  });
  await fc.assert(property, { numRuns: RUNS, seed: 1 });
  for (const [kind, count] of Object.entries(seen)) expect(count, kind).toBeGreaterThan(RUNS / 2);
});

// Brute force sees every case only without annual dates, and without an hour that daylight saving skips.
test('within one zone, the diff reports a gain exactly if a new hour is allowed', async () => {
  const property = fc.property(arbitraryPair(['UTC'], DATES), (pair) => {
    for (const { isGain, byDiff, byProof } of verdicts(pair))
      expect([byDiff, byProof]).toEqual([isGain, isGain]);
  });
  await fc.assert(property, { numRuns: RUNS, seed: 2 });
});
