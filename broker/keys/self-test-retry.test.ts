import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { callFor, failureOf, KeyUseFixture } from '../../test/fakes/key-use/key-use-fixture.ts';
import { Failure } from '../common/errors/failure.ts';
import { isLost } from './replicas.ts';

let fixture: KeyUseFixture;
beforeEach(async () => {
  fixture = new KeyUseFixture(['one']);
  await fixture.create('app/one', 'ES256');
  await fixture.create('app/two', 'ES256');
});
afterEach(() => fixture.close());

const trouble = { reason: 'SESSION_LOST', performed: 'no' } as const;

it('retries and audits a self-test that failed with a transient error', async () => {
  const { token, keys } = fixture;
  token.fault = ({ kind }) => (kind === 'sign' ? trouble : undefined);
  token.login();
  await keys.settled();
  expect(keys.report(token).proven).toEqual([]);
  const asked = token.count('sign');
  keys.retrySelfTests();
  await keys.settled();
  // While the fault persists, only one key is retried.
  expect(token.count('sign')).toBe(asked + 1);
  token.fault = () => undefined;
  keys.retrySelfTests();
  await keys.settled();
  expect([...keys.report(token).proven].sort()).toEqual(['app/one#1', 'app/two#1']);
  expect(keys.report(token).unusable.size).toBe(0);
  const proofs = fixture.log.of('key-proof').map(({ decision }) => decision);
  expect(proofs).toEqual(['deny', 'deny', 'deny', 'allow', 'allow']);
});

it('reports a key as unreachable, not unusable, after a transient self-test failure', async () => {
  const { token, keys, pool, catalog } = fixture;
  token.fault = ({ kind }) => (kind === 'sign' ? trouble : undefined);
  token.login();
  await keys.settled();
  const choose = async () => pool.choose('a', catalog.find('app/one', 0), callFor());
  // UNAVAILABLE: clients try again.
  expect(await failureOf(choose())).toMatchObject({ reason: 'TOKEN_UNREACHABLE', performed: 'no' });
  token.fault = () => undefined;
  keys.retrySelfTests();
  await keys.settled();
  pool.release(await choose());
});

it("waits a minute before it retries a self-test that failed because the token holds different key material under the key's CKA_ID", async () => {
  const { token, keys, catalog } = fixture;
  token.replaceKey(catalog.find('app/one', 0)!.objects[0]!.ckaId);
  token.login();
  await keys.settled();
  const asked = token.count('sign');
  keys.retrySelfTests();
  await keys.settled();
  expect(token.count('sign')).toBe(asked);
  expect(keys.report(token).proven).toEqual(['app/two#1']);
  const chosen = async () => fixture.pool.choose('a', catalog.find('app/one', 0), callFor());
  expect(await failureOf(chosen())).toMatchObject({ reason: 'KEY_UNUSABLE', performed: 'no' });
  for (let tick = 1; tick < 12; tick++) keys.retrySelfTests();
  await failureOf(chosen());
  expect(token.count('sign')).toBe(asked + 1);
});

it('a key that keeps failing does not starve the self-tests of other keys', async () => {
  const { token, keys, catalog } = fixture;
  await fixture.create('app/three', 'ES256');
  token.fault = ({ kind }) => (kind === 'sign' ? trouble : undefined);
  token.login();
  await keys.settled();
  const stuck = catalog.find('app/one', 0)!.objects[0]!.ckaId;
  token.fault = ({ kind, ckaId }) => (kind === 'sign' && ckaId === stuck ? trouble : undefined);
  for (let round = 0; round < 3; round++) {
    keys.retrySelfTests();
    await keys.settled();
  }
  expect([...keys.report(token).proven].sort()).toEqual(['app/three#1', 'app/two#1']);
});

describe('an encryption key whose first self-test decryption fails', () => {
  beforeEach(async () => {
    await fixture.create('app/box', 'A256GCM');
  });

  it('passes the self-test if a fresh encryption round trip works and the stored test ciphertext then decrypts', async () => {
    const { token, keys } = fixture;
    let isFirst = true;
    token.fault = ({ kind }) => {
      if (kind !== 'decrypt' || !isFirst) return undefined;
      isFirst = false;
      return trouble;
    };
    const encrypted = token.count('encrypt');
    token.login();
    await keys.settled();
    expect(keys.report(token).proven).toContain('app/box#1');
    expect(token.count('encrypt')).toBe(encrypted + 1);
  });

  it('is reported as a transient fault, not a wrong key, if the key is at its encryption limit and cannot be tested again', async () => {
    const { token, keys, encryptions } = fixture;
    token.fault = ({ kind }) => (kind === 'decrypt' ? trouble : undefined);
    vi.spyOn(encryptions, 'take').mockImplementation(() => {
      throw new Failure('KEY_UNUSABLE', 'the key is used up');
    });
    token.login();
    await keys.settled();
    expect(keys.report(token).unusable.get('app/box#1')).toContain('SESSION_LOST');
    expect(keys.isRefuted(token, 'app/box#1')).toBe(false);
  });
});

describe('a key whose canary the token rejects', () => {
  const rejection = {
    reason: 'CIPHERTEXT_REJECTED',
    performed: 'unknown',
    ckr: 'CKR_ENCRYPTED_DATA_INVALID',
  } as const;

  async function logInAgain(): Promise<void> {
    fixture.token.login();
    await fixture.keys.settled();
  }

  it.each(['A256GCM', 'RSA-OAEP-256'] as const)(
    'is failing, not lost, if the token rejects every %s ciphertext',
    async (algorithm) => {
      const { token, keys } = fixture;
      const version = await fixture.create('app/box', algorithm);
      if (algorithm !== 'A256GCM') token.alter(version.objects[0]!.ckaId, { publicKeyFrom: 'itself' });
      token.fault = ({ kind }) => (kind === 'decrypt' ? rejection : undefined);
      await keys.selfTestAll(token);
      expect(keys.bindings(version.id)).toEqual([]);
      expect(isLost(version, keys)).toBe(false);
      expect(keys.isRefused(token, version.id)).toBe(true);
      token.fault = () => undefined;
      keys.retrySelfTests();
      await keys.settled();
      expect(keys.bindings(version.id)).toHaveLength(1);
    },
  );

  it.each(['A256GCM', 'RSA-OAEP-256'] as const)('is lost if the %s key was replaced', async (algorithm) => {
    const version = await fixture.create('app/box', algorithm);
    fixture.token.replaceKey(version.objects[0]!.ckaId);
    await logInAgain();
    expect(fixture.keys.bindings(version.id)).toEqual([]);
    expect(isLost(version, fixture.keys)).toBe(true);
  });

  it('is lost if it was replaced by a key that cannot encrypt', async () => {
    const version = await fixture.create('app/box', 'A256GCM');
    fixture.token.replaceKey(version.objects[0]!.ckaId);
    fixture.token.fault = ({ kind }) =>
      kind === 'encrypt' ? { reason: 'KEY_UNUSABLE', performed: 'no' } : undefined;
    await logInAgain();
    expect(isLost(version, fixture.keys)).toBe(true);
  });
});

it("neither blames nor delays a key whose self-test a worker's death cuts short", async () => {
  const { token, keys, catalog } = fixture;
  token.fault = ({ kind }) => {
    if (kind !== 'sign') return undefined;
    token.setState('down');
    return { reason: 'TOKEN_UNREACHABLE', performed: 'unknown' };
  };
  token.login();
  await keys.settled();
  expect(fixture.lines.map(({ message }) => message)).not.toContain('key cannot be used on a token');
  expect(keys.report(token).unusable.size).toBe(0);
  expect(fixture.log.of('key-proof')).toMatchObject([{ decision: 'deny', reason: 'TOKEN_UNREACHABLE' }]);
  token.fault = () => undefined;
  token.setState('ready');
  expect(keys.isUntested(token, catalog.find('app/one', 0)!)).toBe(true);
});
