import { afterEach, beforeEach, expect, it } from 'vitest';
import { KeyUseFixture } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { Regions } from '../../keys/regions/regions.ts';
import { singleTokenAlarms } from './single-token.ts';

let fixture: KeyUseFixture;
beforeEach(async () => {
  fixture = new KeyUseFixture(['a', 'b']);
  await fixture.create('app/one', 'ES256', { tokens: ['a'] });
});
afterEach(() => fixture.close());

const warnings = (spread?: boolean) =>
  warningsOf(singleTokenAlarms(fixture.catalog, fixture.keys, () => spread, new Set()));

it('names the keys on a single token, except the log key, pool keys and keys that cannot be replicated, although the other token holds a key', async () => {
  await fixture.create('app/both', 'ES256');
  await fixture.create('app/ed', 'Ed25519', { tokens: [] });
  await fixture.create('app/pool-es256-000001', 'ES256', { tokens: ['a'] });
  await fixture.create('lastmile/log', 'Ed25519');
  expect(warnings()).toEqual([expect.stringMatching(/: app\/one; .*keys rotate/)]);
  expect(warnings(false)).toEqual([]);
  const alarms = singleTokenAlarms(fixture.catalog, fixture.keys, () => true, new Set());
  await expectAlarm('key-on-single-token', alarms);
});

it.each<[string, () => unknown]>([
  ['a software token from an HSM', () => Object.assign(fixture.tokens[0]!.info, { custody: 'hardware' })],
  ['an HSM from a software token', () => Object.assign(fixture.tokens[1]!.info, { custody: 'hardware' })],
  ['a token that is down', () => fixture.tokens[1]!.setState('down')],
  [
    'a token outside its residency',
    () => {
      Object.assign(fixture.tokens[0]!, { region: 'eu' });
      fixture.keys.regions = new Regions('eu', () => 'eu');
    },
  ],
])('neither suggests nor spreads a key to %s', (_what, arrange) => {
  const holders = () => fixture.administration.checkNext('app/one', {}, { spread: true }).holders;
  expect(holders()).toHaveLength(2);
  arrange();
  expect(holders().map(({ name }) => name)).toEqual(['a']);
  expect(warnings()).toEqual([]);
});

it('needs nobody only while a rotation is about to activate a version on several tokens', async () => {
  const alarms = (...rotating: string[]) =>
    singleTokenAlarms(fixture.catalog, fixture.keys, () => true, new Set(rotating));
  await expectAlarm('key-on-single-token', alarms('app/one'));
  await fixture.administration.prepareNext('app/one', ['a', 'b']);
  await expectAlarm('key-on-single-token', alarms());
  await expectAlarm('key-spreading', alarms('app/one'));
});
