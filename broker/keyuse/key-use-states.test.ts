// @module-tag heavy

import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import {
  API,
  callerOf,
  callFor,
  everyUse,
  failureOf,
  KEYS,
  KeyUseFixture,
  type UseName,
} from '../../test/fakes/key-use/key-use-fixture.ts';
import type { CallKind } from '../../test/fakes/tokens/fake-token.ts';
import { Failure } from '../common/errors/failure.ts';
import type { KeyState } from '../keys/key-state.ts';

/** Tests requests whose key changes state while they are queued or running on a token. */

let fixture: KeyUseFixture;
let uses: Awaited<ReturnType<typeof everyUse>>;
beforeEach(async () => {
  fixture = new KeyUseFixture(['one']);
  uses = await everyUse(fixture);
});
afterEach(() => fixture.close());

const bring = async (key: string, version: number, state: KeyState): Promise<void> => {
  await fixture.catalog.changeStates([fixture.catalog.find(key, version)!], state);
};

/** Each operation with its key and its token call. */
const MAKING = [
  ['sign', KEYS.sign, 'sign'],
  ['encrypt', KEYS.encrypt, 'encrypt'],
  ['mac', KEYS.mac, 'sign'],
] as const satisfies readonly (readonly [UseName, string, CallKind])[];

it.each(MAKING)(
  'a queued %s request never reaches the token after the key is compromised',
  async (use, key, kind) => {
    const held = fixture.token.hold(kind);
    const outcomes = Array.from({ length: 40 }, () => uses[use]().catch((error: unknown) => error));
    await held.reached;
    const { waiting } = fixture.pool;
    expect(waiting).toBeGreaterThan(8);
    await bring(key, 1, 'compromised');
    held.release();
    const failures = (await Promise.all(outcomes)).filter((outcome) => outcome instanceof Failure);
    expect(new Set(failures.map(({ reason }) => reason))).toEqual(new Set(['KEY_UNUSABLE']));
    // An encryption already on the token cannot get its decryption check, so it is withheld.
    expect(failures.filter(({ performed }) => performed === 'no')).toHaveLength(waiting);
  },
);

it('returns the ciphertext of an encryption in flight even if its key version is deactivated meanwhile', async () => {
  await fixture.administration.prepareNext(KEYS.encrypt, []);
  const held = fixture.token.hold('encrypt');
  const encrypted = uses.encrypt();
  await held.reached;
  await bring(KEYS.encrypt, 2, 'active');
  await bring(KEYS.encrypt, 1, 'deactivated');
  held.release();
  expect(await encrypted).toMatchObject({ version: 1 });
});

it('an in-flight encryption whose version is compromised succeeds after one retry', async () => {
  await fixture.administration.prepareNext(KEYS.encrypt, []);
  fixture.forgetWhatWas();
  const held = fixture.token.hold('encrypt');
  const encrypted = uses.encrypt().catch(() => uses.encrypt());
  await held.reached;
  await bring(KEYS.encrypt, 1, 'compromised-decrypts');
  held.release();
  await vi.waitFor(() => expect(fixture.log.entries[0]).toMatchObject({ reason: 'BUSY' }), 30_000);
  await bring(KEYS.encrypt, 2, 'active');
  expect(await encrypted).toMatchObject({ version: 2 });
});

describe('requests without a pinned version', () => {
  const sign = (version: number, algorithm = 'ES256'): Promise<{ readonly version: number }> =>
    fixture.keyUse.signing.sign(callerOf(API), callFor(), {
      key: KEYS.sign,
      version,
      algorithm,
      content: { kind: 'message', bytes: Buffer.from('m') },
      der: false,
    });

  it('uses the newest active version, and reports when there is none', async () => {
    await fixture.administration.prepareNext(KEYS.sign, []);
    expect((await sign(0)).version).toBe(1);
    await bring(KEYS.sign, 2, 'active');
    expect([(await sign(0)).version, (await sign(1)).version]).toEqual([2, 1]);
    await bring(KEYS.sign, 2, 'suspended');
    expect((await sign(0)).version).toBe(1);
    expect(await failureOf(sign(2))).toMatchObject({ reason: 'KEY_UNUSABLE' });
    await bring(KEYS.sign, 1, 'deactivated');
    expect(await failureOf(sign(0))).toMatchObject({
      reason: 'KEY_UNUSABLE',
      message: 'no version of the key is active',
    });
  });

  it('selects the active version that supports the requested algorithm', async () => {
    await fixture.administration.prepareNext(KEYS.sign, [], { algorithm: 'ML-DSA-65' });
    expect(await failureOf(sign(0, 'ML-DSA-65'))).toMatchObject({ reason: 'REQUEST_INVALID' });
    await bring(KEYS.sign, 2, 'active');
    expect([(await sign(0)).version, (await sign(0, 'ML-DSA-65')).version]).toEqual([1, 2]);
    await bring(KEYS.sign, 1, 'deactivated');
    expect(await failureOf(sign(0))).toMatchObject({
      reason: 'REQUEST_INVALID',
      message: 'algorithm does not fit the key, which is for ML-DSA-65',
    });
  });

  it('briefly returns a retryable BUSY, then KEY_UNUSABLE, if the current key version is compromised and the next is not yet active', async () => {
    await fixture.administration.prepareNext(KEYS.sign, []);
    await bring(KEYS.sign, 1, 'compromised');
    expect(await failureOf(sign(0))).toMatchObject({ reason: 'BUSY', performed: 'no' });
    vi.spyOn(Date, 'now').mockReturnValue(Date.now() + 11_000);
    expect(await failureOf(sign(0))).toMatchObject({ reason: 'KEY_UNUSABLE' });
    vi.restoreAllMocks();
    expect(await failureOf(sign(1))).toMatchObject({ reason: 'KEY_UNUSABLE' });
    await bring(KEYS.sign, 2, 'active');
    expect((await sign(0)).version).toBe(2);
  });

  it('after a compromise, delays the BUSY response until the next version is active, so one client retry succeeds', async () => {
    await fixture.administration.prepareNext(KEYS.sign, []);
    const held = fixture.token.hold('sign');
    const once = () => sign(0).catch(() => sign(0));
    const queued = Array.from({ length: 40 }, once);
    await held.reached;
    await bring(KEYS.sign, 1, 'compromised');
    const all = Promise.all([...queued, once()]);
    held.release();
    await queued[0];
    await vi.waitFor(() => expect(fixture.pool.waiting).toBe(0), 30_000);
    await bring(KEYS.sign, 2, 'active');
    expect((await all).slice(-2)).toMatchObject([{ version: 2 }, { version: 2 }]);
  });

  it("fails with BUSY while a compromised key version's successor is being generated, and with KEY_UNUSABLE if none is created", async () => {
    const endWait = fixture.catalog.awaitNext(KEYS.sign);
    await bring(KEYS.sign, 1, 'compromised');
    expect(await failureOf(sign(0))).toMatchObject({ reason: 'BUSY', performed: 'no' });
    expect(await failureOf(sign(1))).toMatchObject({ reason: 'KEY_UNUSABLE' });
    endWait();
    expect(await failureOf(sign(0))).toMatchObject({ reason: 'KEY_UNUSABLE' });
  });

  it('a queued request gets a retryable BUSY if its key version is compromised, or KEY_UNUSABLE if it named that version', async () => {
    await fixture.administration.prepareNext(KEYS.sign, []);
    const held = fixture.token.hold('sign');
    const first = Promise.allSettled(Array.from({ length: 20 }, () => sign(0)));
    await held.reached;
    const [free, pinned] = [failureOf(sign(0)), failureOf(sign(1))];
    // In this order, no version is active for a moment.
    await bring(KEYS.sign, 1, 'compromised');
    held.release();
    expect(await free).toMatchObject({ reason: 'BUSY', performed: 'no' });
    expect(await pinned).toMatchObject({ reason: 'KEY_UNUSABLE', performed: 'no' });
    await first;
    await bring(KEYS.sign, 2, 'active');
    expect((await sign(0)).version).toBe(2);
  });
});

it('returns CIPHERTEXT_REJECTED for malformed input even if no version is active', async () => {
  await bring(KEYS.encrypt, 1, 'deactivated');
  const decrypted = fixture.keyUse.encryption.decrypt(callerOf(API), callFor(), {
    key: KEYS.encrypt,
    ciphertext: Buffer.from('none'),
    associatedData: Buffer.alloc(0),
  });
  expect(await failureOf(decrypted)).toMatchObject({ reason: 'CIPHERTEXT_REJECTED' });
});

it('decrypts with a deactivated key version, and with a compromised one only if it is marked as still allowed to decrypt', async () => {
  for (const [state, reason] of [
    ['deactivated', undefined],
    ['compromised-decrypts', undefined],
    ['compromised', 'KEY_UNUSABLE'],
  ] as const) {
    await bring(KEYS.encrypt, 1, state);
    await bring(KEYS.mac, 1, state);
    expect(await failureOf(uses.encrypt())).toMatchObject({ reason: 'KEY_UNUSABLE' });
    if (reason === undefined) await uses.decrypt();
    else expect(await failureOf(uses.decrypt())).toMatchObject({ reason });
  }
});

it('a queued decryption fails with a retryable BUSY if its key version becomes compromised but may still decrypt', async () => {
  const held = fixture.token.hold('decrypt');
  const first = Array.from({ length: 20 }, () => uses.decrypt());
  await held.reached;
  const waiting = failureOf(uses.decrypt());
  await bring(KEYS.encrypt, 1, 'compromised-decrypts');
  held.release();
  expect(await waiting).toMatchObject({ reason: 'BUSY', performed: 'no' });
  await Promise.allSettled(first);
});

it('flags decryptions and re-encryptions from a compromised version in the audit log', async () => {
  await fixture.administration.prepareNext(KEYS.encrypt, []);
  await bring(KEYS.encrypt, 2, 'active');
  await bring(KEYS.encrypt, 1, 'compromised-decrypts');
  fixture.forgetWhatWas();
  await uses.decrypt();
  await uses['re-encrypt']();
  await uses.encrypt();
  expect(fixture.log.entries.map(({ inputs }) => inputs?.['compromised'])).toEqual([true, true, undefined]);
});
