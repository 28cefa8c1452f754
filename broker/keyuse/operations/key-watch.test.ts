import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import {
  API,
  callerOf,
  callFor,
  failureOf,
  isSettled,
  KeyUseFixture,
  OTHER,
  policyOf,
} from '../../../test/fakes/key-use/key-use-fixture.ts';
import type { KeyState } from '../../keys/key-state.ts';

let fixture: KeyUseFixture;
beforeEach(() => {
  fixture = new KeyUseFixture();
});
afterEach(() => fixture.close());

const news = (cursor = '', { keys = [] as string[], caller = callerOf(), call = callFor() } = {}) =>
  fixture.keyUse.watch.news(caller, call, { cursor, keys });
const change = (key: string, version: number, state: KeyState) =>
  fixture.catalog.changeStates([fixture.catalog.find(key, version)!], state);
const shown = ({ keys }: Awaited<ReturnType<typeof news>>) =>
  keys.flatMap(({ versions }) => versions.map(({ version }) => `${version.id} ${version.state}`));

describe('watching keys', () => {
  it('returns the current keys immediately, and then each change as it happens', async () => {
    await fixture.create('app/k', 'ES256');
    await fixture.create('app/box', 'A256GCM');
    const first = await news();
    expect(shown(first)).toEqual(['app/box#1 active', 'app/k#1 active']);
    expect(first.keys.map(({ versions }) => versions[0].publicKeys.length)).toEqual([0, 1]);

    const next = news(first.cursor);
    expect(await isSettled(next)).toBe(false);
    const { version } = await fixture.administration.prepareNext('app/k', []);
    const second = await next;
    expect(shown(second)).toEqual(['app/box#1 active', 'app/k#1 active', 'app/k#2 pre-activation']);
    expect(second.keys[1]!.versions[1]!.usedFrom).toBe('');

    const third = news(second.cursor);
    const dueAt = Date.parse('2030-01-02T03:04:05Z');
    fixture.rotations = [{ key: 'app/k', version, step: 'activate', dueAt, isPaused: false }];
    fixture.keyUse.watch.changed('app/k');
    expect((await third).keys[1]!.versions[1]!.usedFrom).toBe('2030-01-02T03:04:05.000Z');
  });

  it('exports the public key of a compromised version only to a passive caller, even once it is destroyed', async () => {
    await fixture.create('app/k', 'ES256');
    const ask = (passive: boolean) =>
      fixture.keyUse.lookup.publicKey(callerOf(), callFor(), { key: 'app/k', version: 1, passive });
    for (const state of ['compromised', 'destroyed']) {
      await change('app/k', 1, state);
      await expect(ask(false)).rejects.toMatchObject({
        reason: 'KEY_UNUSABLE',
        message: expect.stringContaining('is compromised'),
      });
      expect((await ask(true)).keys).toHaveLength(1);
    }
  });

  it('gives verifiers the public key of a suspended version in no form until it is resumed', async () => {
    await fixture.create('app/k', 'ES256');
    const { lookup } = fixture.keyUse;
    const ask = (passive: boolean) =>
      lookup.publicKey(callerOf(), callFor(), { key: 'app/k', version: 1, passive });
    const trust = async () => ({
      isWatched: !(await news()).keys[0].versions[0].isWithdrawn,
      keySet: (await lookup.keySet(callerOf(), callFor(), { key: 'app/k', version: 0 })).jwks.length,
      pinned: await ask(false).then(
        ({ keys }) => keys.length,
        ({ reason }) => reason,
      ),
    });
    await change('app/k', 1, 'suspended');
    expect(await trust()).toEqual({ isWatched: false, keySet: 0, pinned: 'KEY_UNUSABLE' });
    // A signer that has claimed the key must still find it.
    expect((await ask(true)).keys).toHaveLength(1);
    await change('app/k', 1, 'active');
    expect(await trust()).toEqual({ isWatched: true, keySet: 1, pinned: 1 });
  });

  it('tells only a caller with a rule that the key has no active version', async () => {
    await fixture.create('app/k', 'ES256');
    await change('app/k', 1, 'suspended');
    const ask = (key: string, caller = callerOf()) =>
      fixture.keyUse.lookup.publicKey(caller, callFor(), { key, version: 0 });
    await expect(ask('app/k')).rejects.toMatchObject({ reason: 'KEY_UNUSABLE' });
    await expect(ask('app/k', callerOf(OTHER))).rejects.toMatchObject({ reason: 'POLICY_DENIED' });
    await expect(ask('app/none')).rejects.toMatchObject({ reason: 'POLICY_DENIED' });
  });

  it('reloading unchanged keys from the database does not change the cursor that clients use to watch for key changes', async () => {
    await fixture.create('app/k', 'ES256');
    const { cursor } = await news();
    await fixture.catalog.reload();
    expect((await news()).cursor).toBe(cursor);
  });

  it('returns an empty update before the deadline if nothing changes', async () => {
    await fixture.create('app/k', 'ES256');
    const { cursor } = await news();
    expect(await news(cursor, { call: callFor(30) })).toEqual({ cursor, keys: [], leftOff: 0 });
  });

  it('returns an empty update on cancellation', async () => {
    await fixture.create('app/k', 'ES256');
    const { cursor } = await news();
    const call = callFor(3_600_000);
    const waiting = news(cursor, { call });
    expect(await isSettled(waiting)).toBe(false);
    call.cancel();
    expect((await waiting).keys).toEqual([]);
  });

  it('neither reveals nor responds to keys that the caller may not use', async () => {
    await fixture.create('app/k', 'ES256');
    await fixture.create('app/closed', 'ES256');
    const of = { caller: callerOf(OTHER) };
    const nothing = await news('', of);
    expect(nothing.keys).toEqual([]);
    const named = await news('', { ...of, keys: ['app/k', 'app/closed', 'app/none', 'lastmile/log'] });
    expect(named).toEqual(nothing);
    const waiting = news(nothing.cursor, of);
    await change('app/k', 1, 'suspended');
    expect(await isSettled(waiting)).toBe(false);

    fixture.policy = policyOf(
      `{version: 1, rules: [{id: x, workloads: ["${OTHER}"], keys: [app/k], operations: [verify]}]}`,
      'sha256:second',
    );
    fixture.keyUse.watch.changed();
    expect(shown(await waiting)).toEqual(['app/k#1 suspended']);
    expect(shown(await news())).toEqual([]);
  });

  it('a change to one key does not wake or recheck the calls that are watching other keys', async () => {
    await fixture.create('app/k', 'ES256');
    await fixture.create('app/other', 'ES256');
    const of = { caller: callerOf(OTHER), call: callFor(3_600_000) };
    const calls = Array.from({ length: 50 }, () => callFor(3_600_000));
    const { cursor } = await news('', of);
    const watches = calls.map((call) => news(cursor, { ...of, call }));
    const one = news((await news('', { keys: ['app/other'] })).cursor, {
      keys: ['app/other'],
      call: of.call,
    });
    expect(await isSettled(one)).toBe(false);
    const asked = vi.spyOn(fixture.log, 'failure', 'get');
    await change('app/k', 1, 'suspended');
    expect(await isSettled(one)).toBe(false);
    expect(asked).not.toHaveBeenCalled();
    fixture.keyUse.watch.changed();
    expect(await isSettled(one)).toBe(false);
    expect(asked, 'the policy may be another').toHaveBeenCalled();
    for (const call of [...calls, of.call]) call.cancel();
    await Promise.all([...watches, one]);
  });

  it('fails a pending watch after the workload is frozen', async () => {
    await fixture.create('app/k', 'ES256');
    const { cursor } = await news();
    const waiting = news(cursor);
    await fixture.freezes.put({
      kind: 'workload',
      subject: API,
      reason: 'stolen',
      by: 'alice',
      since: 'now',
    });
    await change('app/k', 1, 'suspended');
    expect(await failureOf(waiting)).toMatchObject({ reason: 'CREDENTIAL_FROZEN' });
    expect(fixture.log.refusals).toMatchObject([{ operation: 'watch-keys' }]);
  });

  it('rejects an invalid cursor, too many keys, and a malformed key name', async () => {
    const many = Array.from({ length: 101 }, (_, i) => `app/${i}`);
    for (const asked of [news('x'), news('', { keys: many }), news('', { keys: ['../k'] })])
      expect(await failureOf(asked)).toMatchObject({ reason: 'REQUEST_INVALID' });
  });

  it('records that a watching connection has fetched a new key version, but not other connections of the same workload', async () => {
    await fixture.create('app/k', 'ES256');
    const unaware = (version: number) => fixture.consumers.unawareOf('app/k', version, 0).workloads;
    const caller = callerOf();
    const { cursor } = await news('', { caller });
    await news('', { caller: callerOf(OTHER), keys: ['app/k'] });
    expect(unaware(2)).toEqual([API]);
    const next = news(cursor, { caller });
    await fixture.administration.prepareNext('app/k', []);
    await next;
    expect(unaware(2)).toEqual([]);
    // Another replica fetches only the active public key.
    await fixture.keyUse.lookup.publicKey(callerOf(), callFor(), { key: 'app/k', version: 0, all: false });
    expect(unaware(2)).toEqual([API]);
  });
});

it('GetPublicKey returns the upcoming key version, but records that the client knows it only if the client asked for it', async () => {
  await fixture.create('app/k', 'ES256');
  await fixture.administration.prepareNext('app/k', []);
  const caller = callerOf();
  const poll = (withNext: boolean, version = 0) =>
    fixture.keyUse.lookup.publicKey(caller, callFor(), { key: 'app/k', version, all: false, withNext });
  for (const withNext of [false, true]) {
    expect(await poll(withNext)).toMatchObject({ version: { version: 1 }, next: { version: 2, keys: [{}] } });
    expect(fixture.consumers.unawareOf('app/k', 2, 1).workloads).toEqual(withNext ? [] : [API]);
  }
  expect(await failureOf(poll(true, 1))).toMatchObject({ reason: 'REQUEST_INVALID' });
  await change('app/k', 2, 'compromised');
  expect((await poll(true)).next).toBeUndefined();
});

it('withdraws a deactivated version from watchers only once it is retired', async () => {
  await fixture.create('app/k', 'ES256');
  await change('app/k', 1, 'deactivated');
  expect((await news()).keys).toMatchObject([{ versions: [{ isWithdrawn: false }] }]);
  Object.assign(fixture.catalog.find('app/k', 1)!, { stateMark: 'retired' });
  fixture.keyUse.watch.changed('app/k');
  expect((await news()).keys).toMatchObject([{ versions: [{ isWithdrawn: true }] }]);
});
