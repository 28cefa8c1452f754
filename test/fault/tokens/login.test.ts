// Logins on a token whose PIN flags cannot show that an attempt was harmless.

import { afterEach, describe, expect, it, vi } from 'vitest';
import { systemTimers } from '../../../hsm-adapters/processes/child-process.ts';
import { callerOf, callFor } from '../../fakes/key-use/key-use-fixture.ts';
import { ALWAYS } from '../../fakes/modules/faulty-cryptoki.ts';
import { becomes, FaultyTokens } from './harness.ts';

let all: FaultyTokens;
afterEach(() => all?.close());

async function start(overrides = {}, sessions = 4) {
  all = await FaultyTokens.start({ tokens: ['one'], profile: 'generic', overrides, sessions });
  return all.tokens[0];
}

it('retries login automatically after the device was busy or absent', async () => {
  const { module, adapter } = await start({ refinements: { CKR_DEVICE_ERROR: 'TOKEN_UNREACHABLE' } });
  for (const [call, code] of [
    ['C_Login', 'CKR_SESSION_COUNT'],
    ['C_Login', 'CKR_DEVICE_REMOVED'],
    ['C_Login', 'CKR_DEVICE_ERROR'],
    ['C_OpenSession', 'CKR_SESSION_COUNT'],
  ]) {
    const fired = module.fired(call);
    module.fail(call, code, 2);
    await adapter.reconnect();
    await becomes(adapter, ({ state }) => state === 'ready' || state === 'blocked');
    expect([code, adapter.state, module.fired(call)]).toEqual([code, 'ready', fired + 2]);
    await all.keys.settled();
  }
});

it('does not repeat a login whose error may mean a wrong PIN', async () => {
  const { module, adapter } = await start();
  module.fail('C_Login', 'CKR_FUNCTION_FAILED', ALWAYS);
  await adapter.reconnect();
  await becomes(adapter, ({ state }) => state === 'blocked');
  expect(module.fired('C_Login')).toBe(1);
});

it('with `loginPerSession`, signing errors cause no new login, and an outdated PIN is tried only once', async () => {
  // A larger pool would open another session, because the broker's own test runs beside the retry.
  const { module, adapter } = await start({ loginPerSession: true }, 1);
  const logins = module.calls('C_Login');
  expect(logins).toBeGreaterThan(1);
  for (let i = 0; i < 5; i++) {
    module.fail('C_Sign', 'CKR_DEVICE_ERROR', 1, 'after');
    expect((await all.sign()).failure).toBeUndefined();
    await all.pool.marks.settled();
  }
  expect(module.calls('C_Login')).toBe(logins);
  // This fault leaves the operation active in its session.
  module.fail('C_Sign', 'CKR_DEVICE_ERROR');
  expect([(await all.sign()).failure, adapter.state]).toEqual([undefined, 'ready']);

  module.fail('C_Login', 'CKR_PIN_INCORRECT', ALWAYS);
  module.fail('C_Sign', 'CKR_USER_NOT_LOGGED_IN', ALWAYS);
  await all.load(12, () => adapter.state === 'blocked');
  expect(module.fired('C_Login')).toBe(1);
});

describe('the login of a later session', () => {
  /** Ends the pool's only session, so that the next request must log in. */
  async function startWithEndedSession() {
    const token = await start({ loginPerSession: true }, 1);
    const { object } = all.keys.bindings('app/sign#1')[0];
    const operation = { object, algorithm: 'ES256', data: Buffer.alloc(32) };
    const sign = () => token.adapter.sign(operation, callFor()).catch((error) => error);
    token.module.fail('C_SignInit', 'CKR_SESSION_HANDLE_INVALID');
    return { ...token, sign, logins: token.module.calls('C_Login') };
  }

  /** Advances the supervisor's clock. The probe's deadline makes it check its pending requests. */
  async function exceedHangLimit(): Promise<void> {
    void all.adapters[0].probe(callFor(50)).catch((error) => error);
    using _clock = vi.spyOn(systemTimers, 'now').mockImplementation(() => performance.now() + 10_000);
    await becomes(all.adapters[0], ({ state }) => state !== 'ready' && state !== 'degraded');
  }

  it('is not repeated if the worker is replaced before the token has rejected it', async () => {
    const { module, adapter, sign, logins } = await startWithEndedSession();
    module.fail('C_Login', 'CKR_PIN_INCORRECT', ALWAYS);
    module.delay('C_Login', 1000);
    void sign();
    await module.shows(() => module.inFlight('C_Login') > 0);
    await exceedHangLimit();
    await becomes(adapter, ({ state }) => state === 'blocked');
    expect(module.calls('C_Login')).toBe(logins + 1);
  });

  it('is not repeated if a busy broker writes to the worker before it reads the rejection', async () => {
    const { module, adapter, sign, logins } = await startWithEndedSession();
    module.fail('C_Login', 'CKR_PIN_INCORRECT', ALWAYS);
    module.delay('C_Login', 300);
    void sign();
    await module.shows(() => module.calls('C_Login') > logins);
    // This request is written just after a stall, during which the worker has time to exit.
    setImmediate(() => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1000));
    void sign();
    await becomes(adapter, ({ state }) => state === 'blocked');
    expect(module.calls('C_Login')).toBe(logins + 1);
  });

  it('needs no operator if it fails in an outage, or passes while the worker is replaced', async () => {
    const { module, adapter, sign } = await startWithEndedSession();
    module.fail('C_Login', 'CKR_DEVICE_ERROR');
    void sign();
    await becomes(adapter, ({ loginGeneration }) => loginGeneration === 2);
    await all.keys.settled();
    module.fail('C_SignInit', 'CKR_SESSION_HANDLE_INVALID');
    module.delay('C_Login', 1000);
    void all.sign();
    await module.shows(() => module.inFlight('C_Login') > 0);
    module.heal();
    await exceedHangLimit();
    await becomes(adapter, ({ loginGeneration }) => loginGeneration === 3);
    await all.keys.settled();
    expect((await all.sign()).failure).toBeUndefined();
  });
});

it('finds a key again after the device forgot its handle', async () => {
  const { module } = await start();
  module.fail('C_SignInit', 'CKR_KEY_HANDLE_INVALID', ALWAYS);
  expect((await all.sign()).failure).toBeDefined();
  module.heal();
  await all.tick();
  expect((await all.sign()).failure).toBeUndefined();
});

it('does not quarantine a token that returns an error when the broker test-decrypts a new ciphertext', async () => {
  const { module, adapter } = await start();
  module.fail('C_Decrypt', 'CKR_DEVICE_ERROR');
  const request = {
    key: 'app/box',
    version: 0,
    algorithm: 'A256GCM',
    plaintext: Buffer.from('text'),
    associatedData: Buffer.alloc(0),
  };
  await all.keyUse.encryption.encrypt(callerOf(), callFor(), request);
  expect([module.fired('C_Decrypt'), adapter.state]).toEqual([1, 'ready']);
});
