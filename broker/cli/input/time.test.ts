import { expect, it } from 'vitest';
import { parseTime } from '../../common/parse-time.ts';
import { timeOrAgo } from './time.ts';

it.each([
  '2026-12-01',
  '2026-12-01T00:00:00Z',
  '2026-12-01t00:00:00z',
  '2026-12-01 01:00:00+01:00',
  '2026-12-01T00:00:00.000000000000-00:00',
  '2026-12-01T05:30:00,000000000+05:30',
  '2026-12-01T01:00+01',
  '2026-11-30 19:00:00 -0500',
  '2026-12-01 00:00:00 UTC',
  'Tue, 01 Dec 2026 01:00:00 +0100',
  '1 Dec 2026 00:00 GMT',
  'Tue Dec  1 00:00:00 UTC 2026',
  'Tue Dec 1 01:00:00 2026 +0100',
  'Dec  1 00:00:00 2026 GMT',
])('parses the time %j', (text) => expect(timeOrAgo(text)).toBe('2026-12-01T00:00:00.000Z'));

it.each(['2026-07-01T08:00:00', '2026-07-01 08:00'])('reads %j as local time', (text) => {
  expect(parseTime(text)).toBe(new Date(2026, 6, 1, 8).getTime());
});

it.each([
  '5',
  '01/02/2026',
  '2026-02-30',
  '2026-12-01T24:00:00',
  '2026-12-01T08:00:00+25:00',
  '2026-12-01T08:00:00[Europe/Berlin]',
  'Mon, 30 Feb 2026 08:00:00 +0000',
  '1 Foo 2026 08:00 GMT',
  'Tue Dec  1 08:00:00 CST 2026',
])('rejects the invalid or ambiguous time %j', (text) =>
  expect(() => timeOrAgo(text)).toThrow('Give a time'),
);
