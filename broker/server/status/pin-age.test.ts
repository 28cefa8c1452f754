import { expect, it } from 'vitest';
import { expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { pinAgeAlarms } from './pin-age.ts';

const DAY = 86_400_000;
const TOKEN = { name: 'a', profile: 'generic', pin: { kind: 'file', path: '/pin' } };

function alarmsOf(state, token = {}, { isClustered = false, uncertaintyMs = 0 } = {}) {
  const clock = { uncertaintyMs: () => uncertaintyMs };
  const age = { state, date: { since: Date.UTC(2030, 0, 2) } };
  return pinAgeAlarms({ ...TOKEN, ...token }, age, { clock, maxAgeMs: 90 * DAY, isClustered });
}

it.each([
  ['tokens change-pin a --new-pin-file', {}, false],
  ['cluster.md', {}, true],
  ['pin-custody.md', { pin: { ...TOKEN.pin, sealed: '/sealed' } }, true],
  ['maintain-tokens.md#change-a-pin', { pin: { kind: 'credential', name: 'pin' } }, false],
  ['shared-login', { overrides: { sharedLogin: true } }, false],
])('advises the way to change a PIN that fits the token: %s', async (advised, token, isClustered) => {
  const { summary, remedy } = await expectAlarm('pin-old', alarmsOf('old', token, { isClustered }));
  expect(summary).toContain('90 days: no recorded change since 2030-01-02');
  expect(remedy[0].command ?? remedy[0].page).toContain(advised);
});

it('warns of a date in the future, unless the present time is in doubt', () => {
  expect(alarmsOf('future')).toMatchObject([{ id: 'pin-old', summary: expect.stringContaining('future') }]);
  expect(alarmsOf('future', {}, { uncertaintyMs: 30 * DAY })).toEqual([]);
  expect(alarmsOf('old', {}, { uncertaintyMs: Infinity })).toHaveLength(1);
  expect(alarmsOf('young')).toEqual([]);
});
