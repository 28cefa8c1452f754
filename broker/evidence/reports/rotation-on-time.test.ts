import { expect, it } from 'vitest';
import { isRotationOnTime } from './rotation-on-time.ts';

const DAY_MS = 86_400_000;
const CREATED = Date.parse('2026-04-01T00:00:00Z');
const VERSIONS = [{ version: 2, createdAt: new Date(CREATED).toISOString() }];
const PUBLISHED = { version: 2, step: 'activate', paused: false, problem: '' };

it.each([
  [0, undefined, true],
  [7, undefined, true],
  [8, undefined, false],
  [36, 30 * DAY_MS, true],
  [37, 30 * DAY_MS, false],
])('after %d days with an overlap of %s ms, a rotation is on time: %s', (days, overlapMs, expected) => {
  expect(isRotationOnTime(PUBLISHED, VERSIONS, CREATED + days * DAY_MS, overlapMs)).toBe(expected);
});

it.each([
  ['there is no rotation', undefined],
  ['it is paused', { ...PUBLISHED, paused: true }],
  ['it is blocked', { ...PUBLISHED, problem: 'token a is down' }],
  ['only an earlier version remains to be deactivated', { ...PUBLISHED, step: 'deactivate' }],
  ['the next version is unknown', { ...PUBLISHED, version: 3 }],
])('a due key is overdue if %s', (_, rotation) => {
  expect(isRotationOnTime(rotation, VERSIONS, CREATED)).toBe(false);
});
