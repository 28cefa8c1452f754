import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { KeyUseFixture } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { commandsOf, expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import type { FakeToken } from '../../../test/fakes/tokens/fake-token.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { replicasOf } from '../../keys/replicas.ts';
import { countReplicaShortages, replicaAlarms } from './replica-alarms.ts';

let fixture: KeyUseFixture;
beforeEach(() => {
  fixture = new KeyUseFixture(['one', 'two']);
});
afterEach(() => fixture.close());

const warnings = (): string => warningsOf(replicaAlarms(fixture)).join('\n');
const states = (key: string): readonly string[] =>
  replicasOf(fixture.catalog.find(key, 1)!, fixture.keys).map(
    ({ token, serial, state }) => `${token?.name ?? serial} ${state}`,
  );

describe('token and replica warnings', () => {
  it('reports nothing when all replicas are live', async () => {
    await fixture.create('app/k', 'ES256');
    expect(warnings()).toBe('');
    expect(states('app/k')).toEqual(['one live', 'two live']);
    expect(countReplicaShortages(fixture)).toEqual({ unusable: 0, short: 0 });
  });

  it('does not count untested replicas as missing', async () => {
    await fixture.create('app/k', 'ES256');
    for (const token of fixture.tokens) token.login();
    expect(states('app/k')).toEqual(['one untested', 'two untested']);
    expect(warnings()).toBe('');
    expect(countReplicaShortages(fixture)).toEqual({ unusable: 0, short: 0 });
  });

  it('names a replaced token and the keys that lost a replica', async () => {
    const [, two] = fixture.tokens;
    await fixture.create('app/both', 'ES256');
    await fixture.create('app/there', 'ES256', { tokens: ['two'] });
    two!.initialiseAgain('serial-new');
    expect(states('app/both')).toEqual(['one live', 'two away']);
    expect(warnings()).toContain('no token can use: app/there#1; ');
    expect(warnings()).not.toContain('keys destroy');
    expect(commandsOf(await expectAlarm('key-unusable', replicaAlarms(fixture))).flat()).not.toContain(
      'destroy',
    );
    expect(warnings()).toMatch(
      /token two is blocked; keys that are missing a replica: app\/both#1, app\/there#1/,
    );
    expect(countReplicaShortages(fixture)).toEqual({ unusable: 1, short: 2 });

    await two!.accept('serial-new');
    await fixture.keys.settled();
    expect(states('app/both')).toEqual(['one live', 'serial-two gone']);
    expect(warnings()).toContain('token two holds no key');
    await expectAlarm('token-empty', replicaAlarms(fixture));
    await expectAlarm('device-gone', replicaAlarms(fixture));
    expect(warnings()).toContain(
      'no configured token has serial serial-two, which held replicas of: app/both#1',
    );
    expect(warnings()).toContain("`lastmile keys take-off serial-two --reason '…'`");

    await fixture.administration.takeOff('serial-two', []);
    expect(states('app/both')).toEqual(['one live', 'serial-two taken-off']);
    expect(commandsOf(await expectAlarm('key-short-of-replicas', replicaAlarms(fixture)))[0].join(' ')).toBe(
      'keys bind app/both@1 --token two --reason advised',
    );
    expect((await expectAlarm('key-lost', replicaAlarms(fixture))).about).toEqual(['app/there@1']);
    expect(warnings()).toMatch(/keys with fewer replicas .*: app\/both#1 \(1 of 2\); .*`lastmile keys bind /);
    expect(warnings()).toContain('no token can use: app/there#1; ');
    expect(warnings()).toContain(
      'no configured token has serial serial-two, which held replicas of: app/there#1;',
    );
    expect(countReplicaShortages(fixture)).toEqual({ unusable: 1, short: 2 });
  });

  it('does not advise taking off a device that only waits to be accepted', async () => {
    const [, two] = fixture.tokens;
    await fixture.create('app/both', 'ES256');
    two!.initialiseAgain('serial-new');
    await two!.accept('serial-new');
    expect(warnings()).toContain('keys take-off serial-two');
    two!.initialiseAgain('serial-two');
    expect(warnings()).not.toContain('keys take-off');
  });

  it('warns that keys are unusable after every token that held them is reinitialised', async () => {
    await fixture.create('app/k', 'ES256');
    await fixture.create('app/other', 'A256GCM');
    for (const token of fixture.tokens) token.initialiseAgain(`new-${token.name}`);
    expect(warnings()).toContain('no token can use: app/k#1, app/other#1; ');
    for (const token of fixture.tokens) await token.accept(`new-${token.name}`);
    await fixture.keys.settled();
    expect(states('app/k')).toEqual(['serial-one gone', 'serial-two gone']);
    await fixture.administration.takeOff('serial-one', []);
    expect((await fixture.administration.takeOff('serial-two', [])).kept).toHaveLength(2);
    expect(warnings()).toContain('no token can use: app/k#1, app/other#1; ');
  });

  it.each(['down', 'draining', 'starting', 'blocked', 'degraded'] as const)(
    'warns about a token that is %s',
    async (state) => {
      await fixture.create('app/k', 'ES256');
      fixture.tokens[1]!.setState(state);
      expect(warnings()).toContain(`token two is ${state}`);
      expect(warnings().includes('app/k#1')).toBe(state !== 'degraded');
    },
  );

  it('reports a key that is missing from its token', async () => {
    const version = await fixture.create('app/k', 'ES256');
    fixture.tokens[1]!.remove(version.objects[1]!.ckaId);
    fixture.tokens[1]!.login();
    await fixture.keys.settled();
    expect(states('app/k')).toEqual(['one live', 'two unusable']);
    await expectAlarm('replica-missing', replicaAlarms(fixture));
    expect(warnings()).toContain('token two cannot use: app/k#1; see why: run `lastmile tokens status two`');
    expect(warnings()).toMatch(/`lastmile tokens readmit two .*`lastmile keys destroy /);
    expect(countReplicaShortages(fixture)).toEqual({ unusable: 0, short: 1 });
  });

  it('advises a retest, not a destruction, for a key that its token refuses', async () => {
    const { id } = await fixture.create('app/k', 'ES256');
    fixture.keys.refused(fixture.keys.bindings(id)[0], id, 'no permission');
    const found = await expectAlarm('replica-failing', replicaAlarms(fixture));
    expect(commandsOf(found).map(([, verb]) => verb)).toEqual(['status', 'readmit']);
  });

  it('names every lost version, gives commands for a few, and destroys none without a condition', async () => {
    for (let i = 0; i < 20; i++) await fixture.create(`app/k${i}`, 'ES256', { tokens: ['one'] });
    fixture.token.initialiseAgain('serial-new');
    await fixture.token.accept('serial-new');
    const { about, remedy } = await expectAlarm('key-lost', replicaAlarms(fixture));
    expect(about).toHaveLength(20);
    const changes = remedy.filter(({ command }) => command?.includes('--reason'));
    expect(changes.map(({ when }) => typeof when)).toEqual(new Array(8).fill('string'));
  });

  it('truncates a long key list and counts the rest', async () => {
    for (let i = 0; i < 20; i++) await fixture.create(`app/k${i}`, 'ES256', { tokens: ['two'] });
    fixture.tokens[1]!.setState('down');
    expect(warnings()).toContain(' and 4 more; see why: run `lastmile keys list`');
  });
});

describe('a retired token', () => {
  function removeSecond(): void {
    const [two] = (fixture.tokens as FakeToken[]).splice(1);
    fixture.keys.removeToken(two!);
  }

  it.each([
    ['ES256', 'deactivated', 0],
    ['ES256', 'compromised', 0],
    ['A256GCM', 'destroy-scheduled', 0],
    ['ES256', 'suspended', 1],
    ['A256GCM', 'deactivated', 1],
    ['HS256', 'deactivated', 1],
  ] as const)('whose only %s version is %s leaves %i unusable', async (algorithm, state, count) => {
    await fixture.create('app/stays', 'ES256', { tokens: ['one'] });
    await fixture.catalog.changeStates(
      [await fixture.create('app/k', algorithm, { tokens: ['two'] })],
      state,
    );
    removeSecond();
    expect(countReplicaShortages(fixture)).toEqual({ unusable: count, short: count });
    expect(warnings() === '').toBe(count === 0);
    expect(warnings()).not.toContain('take-off');
  });

  it('that has no successor is missed only until it is taken off', async () => {
    await fixture.create('app/k', 'A256GCM');
    removeSecond();
    expect(countReplicaShortages(fixture).short).toBe(1);
    await fixture.administration.takeOff('serial-two', []);
    expect(countReplicaShortages(fixture).short).toBe(0);
    expect(warnings()).toBe('');
  });
});

describe("removing a lost token's replicas", () => {
  it('refuses while a configured token has that serial, even if it is down', async () => {
    await fixture.create('app/k', 'ES256');
    fixture.tokens[1]!.setState('down');
    await expect(fixture.administration.takeOff('serial-two', [])).rejects.toThrow(
      'token two has that serial',
    );
    fixture.tokens[1]!.initialiseAgain('serial-new');
    await expect(fixture.administration.takeOff('serial-two', [])).rejects.toThrow(
      'token two has that serial',
    );
  });

  it('refuses a serial that has no replicas', async () => {
    await fixture.create('app/k', 'ES256', { tokens: ['one'] });
    fixture.tokens[1]!.initialiseAgain('serial-new');
    await fixture.tokens[1]!.accept('serial-new');
    await expect(fixture.administration.takeOff('serial-two', [])).rejects.toThrow('no key has a replica');
    await expect(fixture.administration.takeOff('nobody', ['app/k'])).rejects.toThrow('has no replica');
  });

  it('does not use a removed replica if its token returns', async () => {
    const version = await fixture.create('app/k', 'ES256');
    const two = fixture.tokens[1]!;
    two.initialiseAgain('serial-new');
    await two.accept('serial-new');
    await fixture.administration.takeOff('serial-two', []);
    two.initialiseAgain('serial-two');
    await two.accept('serial-two');
    await fixture.keys.settled();
    expect(fixture.keys.bindings(version.id).map(({ token }) => token.name)).toEqual(['one']);
  });
});
