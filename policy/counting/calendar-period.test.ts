import { expect, it } from 'vitest';
import { calendarLimitOf, periodNamed, periodOf } from './calendar-period.ts';

it.each([
  ['month', 'Europe/Berlin', '2027-03-31T21:59:59.999Z', '2027-03', '2027-02-28T23:00Z', '2027-03-31T22:00Z'],
  ['month', 'Europe/Berlin', '2027-03-31T22:00Z', '2027-04', '2027-03-31T22:00Z', '2027-04-30T22:00Z'],
  [
    'quarter',
    'Europe/Berlin',
    '2027-03-31T21:59:59.999Z',
    '2027-Q1',
    '2026-12-31T23:00Z',
    '2027-03-31T22:00Z',
  ],
  ['quarter', 'Europe/Berlin', '2027-03-31T22:00Z', '2027-Q2', '2027-03-31T22:00Z', '2027-06-30T22:00Z'],
  ['quarter', 'UTC', '2027-11-30T12:00Z', '2027-Q4', '2027-10-01T00:00Z', '2028-01-01T00:00Z'],
  ['year', 'Asia/Tokyo', '2027-12-31T15:00Z', '2028', '2027-12-31T15:00Z', '2028-12-31T15:00Z'],
  ['year', 'UTC', '2028-02-29T12:00Z', '2028', '2028-01-01T00:00Z', '2029-01-01T00:00Z'],
  ['month', 'UTC', '2028-02-29T12:00Z', '2028-02', '2028-02-01T00:00Z', '2028-03-01T00:00Z'],
  ['week', 'UTC', '2027-01-03T23:59Z', '2026-12-28', '2026-12-28T00:00Z', '2027-01-04T00:00Z'],
  ['day', 'Europe/Berlin', '2027-10-31T12:00Z', '2027-10-31', '2027-10-30T22:00Z', '2027-10-31T23:00Z'],
  // Midnight is skipped.
  ['day', 'America/Santiago', '2022-09-11T12:00Z', '2022-09-11', '2022-09-11T04:00Z', '2022-09-12T03:00Z'],
  // Clocks went back from 00:01 to 23:01.
  ['day', 'America/St_Johns', '2006-10-29T03:00Z', '2006-10-29', '2006-10-29T02:30Z', '2006-10-30T03:30Z'],
] as const)('the %s in %s at %s is %s', (unit, zone, at, name, from, to) => {
  const period = { name, startsAt: Date.parse(from), endsAt: Date.parse(to) };
  expect(periodOf({ unit, zone }, Date.parse(at))).toEqual(period);
  expect(periodNamed({ unit, zone }, name)).toEqual(period);
});

it("reads the calendar from a calendar limit's counter, and from no other", () => {
  const id = 'limit:a/key/calls/week/America/Argentina/Salta';
  const limit = { id, calendar: { unit: 'week', zone: 'America/Argentina/Salta' } };
  expect([id, `${id}@2027-03-01`].map(calendarLimitOf)).toEqual([limit, limit]);
  for (const other of ['day/key/calls/life/smooth', '/decryptions/1/day/UTC', 'r/key/calls/day/Mars/Base']) {
    expect(calendarLimitOf(other)).toBeUndefined();
  }
});

it.each([
  ['quarter', '2027-Q4'],
  ['year', '2027'],
])('recognises the counter of a %s', (unit, name) => {
  const id = `r/key/calls/${unit}/UTC`;
  expect(calendarLimitOf(`${id}@${name}`)).toEqual({ id, calendar: { unit, zone: 'UTC' } });
});
