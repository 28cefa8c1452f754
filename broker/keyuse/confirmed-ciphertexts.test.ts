// @module-tag heavy

import { describe, expect, it, vi } from 'vitest';
import { AdapterError } from '../../hsm-adapters/adapter.ts';
import { callerOf, callFor, failureOf, KEYS } from '../../test/fakes/key-use/key-use-fixture.ts';
import { expectAlarm } from '../../test/fakes/monitoring/alarms.ts';
import type { FakeToken } from '../../test/fakes/tokens/fake-token.ts';
import { inTime, twoTokens } from '../../test/fakes/tokens/half-working.ts';
import { callsOfUse } from '../incident/reconciliation/entry-calls.ts';
import { KNOWN_ANSWER_MS } from '../keys/tokens/known-answers.ts';
import { sickTokenAlarms } from '../server/status/sick-tokens.ts';
import { WorkloadUse } from './steps/perform.ts';

const world = twoTokens();
const plaintext = Buffer.from('a secret');
const request = { key: KEYS.encrypt, version: 0, algorithm: '', associatedData: new Uint8Array() };
const REJECTED = {
  reason: 'CIPHERTEXT_REJECTED',
  performed: 'unknown',
  ckr: 'CKR_ENCRYPTED_DATA_INVALID',
} as const;

const encryption = () => world.fixture.keyUse.encryption;
const encrypt = async () =>
  (await inTime(encryption().encrypt(callerOf(), callFor(), { ...request, plaintext }))).ciphertext;
const decrypt = async (ciphertext: Uint8Array) =>
  Buffer.from(
    (await inTime(encryption().decrypt(callerOf(), callFor(), { ...request, ciphertext }))).plaintext,
  );
const states = () => world.fixture.tokens.map(({ state }) => state);
const lastAttempts = () => world.fixture.log.uses.at(-1).attempts;
const tests = () => world.fixture.log.of('key-proof').map(({ key, detail }) => `${key} ${detail.token}`);
const freeze = (kind: 'token' | 'key', subject: string) =>
  world.fixture.freezes.put({ kind, subject, reason: 'r', by: 'b', since: 's' });

/** Makes token one encrypt whenever it can. */
function preferOne(): void {
  const { pool } = world.fixture;
  const choose = pool.choose.bind(pool);
  pool.choose = (subject, version, context, except, only, operation) =>
    choose(subject, version, context, except ?? world.two, only, operation);
}

/** Makes AES wrong in the same way in both directions. */
function damage(token: FakeToken): void {
  const [seal, open] = [token.encrypt.bind(token), token.decrypt.bind(token)];
  const other = (data: Uint8Array) => Buffer.concat([data, Buffer.of(1)]);
  token.encrypt = (object, data, bound, context) => seal(object, data, other(bound), context);
  token.decrypt = (operation, context) =>
    open({ ...operation, associatedData: other(operation.associatedData) }, context);
}

/** Gives the token a fault for its decryptions of callers' ciphertexts, or else of its own. */
function failDecryptions(token: FakeToken, fault: FakeToken['fault'], isOwn = false): void {
  const open = token.decrypt.bind(token);
  token.decrypt = (operation, context) => {
    token.fault = (call) => (call.kind === 'decrypt' && !!context.isOwn === isOwn ? fault(call) : undefined);
    return open(operation, context);
  };
}

/** `draws` are the callers' requests for random bytes, which use no key. */
function expectExactCalls(draws = [0, 0]): void {
  const audited = { 'serial-one': 0, 'serial-two': 0 };
  for (const entry of world.fixture.log.uses) {
    callsOfUse(entry, world.fixture.catalog, (serial, _id, calls) => {
      audited[serial] += calls;
    });
  }
  expect(Object.values(audited)).toEqual([world.toOne.callers - draws[0], world.toTwo.callers - draws[1]]);
}

describe('a new AES ciphertext', () => {
  it.each(['encrypt', 'data-key', 're-encrypt'] as const)(
    'of %s is decrypted by a peer, and audited so',
    async (name) => {
      await inTime(world.use(name));
      const [made, check] = lastAttempts().slice(-2);
      expect(made).toMatchObject({ outcome: 'ok', calls: 1 });
      expect(check).toMatchObject({ outcome: 'ok', calls: 1, confirms: true });
      expect(made.confirms).toBeUndefined();
      expect(check.token).not.toBe(made.token);
      expectExactCalls(world.fixture.tokens.map((token) => token.count('random')));
    },
  );

  it('is decrypted by a peer although the use allows no second attempt', async () => {
    const allows = vi.spyOn(WorkloadUse.prototype, 'allowsExtraSend').mockReturnValue(false);
    await encrypt();
    allows.mockRestore();
    expect([world.toOne.callers, world.toTwo.callers]).toEqual([1, 1]);
  });

  it.each([
    ['is frozen', () => freeze('token', 'two')],
    ['has no free session', () => Object.assign(world.two, { isGeneratingKey: true })],
    ['is in another region', () => Object.assign(world.two, { region: 'far' })],
  ])('is checked in the same slot if the other token %s', async (_, arrange) => {
    preferOne();
    arrange();
    const release = vi.spyOn(world.fixture.pool, 'release');
    await encrypt();
    expect([world.toOne.callers, world.toTwo.callers]).toEqual([2, 0]);
    expect(release).toHaveBeenCalledTimes(1);
    expectExactCalls();
  });

  it('is not sent to a token while that is far slower', async () => {
    world.toTwo.ms = () => 90;
    for (let i = 0; i < 200; i++) await encrypt();
    const before = world.toTwo.callers;
    for (let i = 0; i < 20; i++) await encrypt();
    expect(world.toTwo.callers - before).toBeLessThan(3);

    world.toTwo.ms = () => 10;
    for (let i = 0; i < 10; i++) {
      await vi.advanceTimersByTimeAsync(1000);
      await encrypt();
    }
    preferOne();
    await encrypt();
    expect(lastAttempts().map(({ token }) => token)).toEqual(['serial-one', 'serial-two']);
  });

  it('is sent to a token that is fast now, although its last decryptions were slow', async () => {
    preferOne();
    vi.spyOn(world.fixture.pool.health(world.two).usual, 'of').mockReturnValue(200);
    await encrypt();
    expect([world.toOne.callers, world.toTwo.callers]).toEqual([1, 1]);
  });

  it('is made again elsewhere if its token is frozen before the check', async () => {
    preferOne();
    world.one.fault = () => void freeze('token', 'one');
    await encrypt();
    expect(lastAttempts()).toMatchObject([
      { outcome: 'failed', calls: 1 },
      { token: 'serial-two', outcome: 'ok' },
    ]);
    expectExactCalls();
  });

  it('is not sent to the token that its first attempt has stalled on', async () => {
    preferOne();
    world.toOne.ms = () => 1500;
    // Otherwise the silence alone would rule the token out.
    vi.spyOn(world.fixture.pool.health(world.one), 'serviceMs').mockReturnValue(10);
    await encrypt();
    expect([world.toOne.callers, world.toTwo.callers]).toEqual([1, 2]);
  });

  it('is withheld if its key is frozen before the check', async () => {
    preferOne();
    world.one.fault = () => void freeze('key', KEYS.encrypt);
    expect((await failureOf(encrypt())).reason).toBe('KEY_UNUSABLE');
    expect(world.toTwo.callers).toBe(0);
    expectExactCalls();
  });

  it.each([
    ['fails', () => failDecryptions(world.two, () => ({ reason: 'SESSION_LOST', performed: 'no' }))],
    ['stalls', () => Object.assign(world.toTwo, { ms: () => 1500 })],
  ])('is checked on its own token, which tests the key at once, if the peer %s', async (_, arrange) => {
    preferOne();
    arrange();
    await encrypt();
    expect(lastAttempts()).toMatchObject([
      { token: 'serial-one', outcome: 'ok', calls: 1 },
      { token: 'serial-two', outcome: 'failed', calls: 1, confirms: true },
      { token: 'serial-one', outcome: 'ok', calls: 1, confirms: true },
    ]);
    await vi.advanceTimersByTimeAsync(100);
    expect(tests()).toContain(`${KEYS.encrypt} serial-one`);
    expectExactCalls();
  });

  it('is made again elsewhere if the peer fails and its own token contradicts itself', async () => {
    preferOne();
    world.one.fault = ({ kind }) => (kind === 'encrypt' ? 'wrong-bytes' : undefined);
    world.two.fault = ({ index }) => (index === 0 ? { reason: 'SESSION_LOST', performed: 'no' } : undefined);
    expect(await decrypt(await encrypt())).toEqual(plaintext);
    expect(states()).toEqual(['blocked', 'ready']);
  });

  it('quarantines nobody if an abandoned check ends after a re-encryption has wiped the plaintext', async () => {
    preferOne();
    world.toTwo.ms = () => (world.toTwo.callers === 1 ? 1500 : 10);
    await inTime(world.use('re-encrypt'));
    expect(lastAttempts()).toContainEqual(expect.objectContaining({ reason: 'SUPERSEDED', confirms: true }));
    await vi.advanceTimersByTimeAsync(2000);
    expect(states()).toEqual(['ready', 'ready']);
    expectExactCalls();
  });
});

describe('a ciphertext that the peer does not confirm', () => {
  it('is made again elsewhere, and counted again, if its token fails the known-answer test', async () => {
    preferOne();
    damage(world.one);
    const take = vi.spyOn(world.fixture.encryptions, 'take');
    const ciphertext = await encrypt();
    expect(take).toHaveBeenCalledTimes(2);
    expect(lastAttempts()[0]).toMatchObject({ token: 'serial-one', outcome: 'mismatch' });
    expect(states()).toEqual(['blocked', 'ready']);
    expect(world.one.findings[0]).toMatch(/known answer.*since 20.*audit query .*--token serial-one/);
    expect(await decrypt(ciphertext)).toEqual(plaintext);
    expectExactCalls();
  });

  it("is not released because the peer's own test stalls after its rejection", async () => {
    preferOne();
    damage(world.one);
    world.toTwo.ms = () => (world.two.calls.length === 2 ? 1500 : 10);
    expect(await decrypt(await encrypt())).toEqual(plaintext);
    expect(states()).toEqual(['blocked', 'ready']);
  });

  it('is withheld, and quarantines nobody, if its token cannot run the test', async () => {
    preferOne();
    world.two.encrypt = () => Promise.reject(new AdapterError('SESSION_LOST', 'lost', { performed: 'no' }));
    failDecryptions(world.two, () => REJECTED);
    world.fixture.pool.marks.restore(world.two, {
      key: KEYS.encrypt,
      version: 1,
      call: 'encrypt',
      algorithm: 'A256GCM',
      why: 'w',
    });
    failDecryptions(world.one, () => ({ reason: 'QUEUE_FULL', performed: 'no' }), true);
    await failureOf(encrypt());
    expect(world.one.count('encrypt')).toBe(1);
    expect(states()).toEqual(['ready', 'ready']);
  });

  it('is released if its token decrypts it and passes the test, however often the peer rejects that length', async () => {
    preferOne();
    failDecryptions(world.two, () => ({ ...REJECTED, ckr: 'CKR_ENCRYPTED_DATA_LEN_RANGE' }));
    for (let i = 0; i < 12; i++) await encrypt();
    expect(lastAttempts().map(({ outcome }) => outcome)).toEqual(['ok', 'failed', 'ok']);
    expect(tests().filter((test) => test.endsWith('one'))).toHaveLength(12);
    expect(states()).toEqual(['ready', 'ready']);
    expect(sickTokenAlarms(world.fixture)).toEqual([]);
    expectExactCalls();
  });

  it('is released if the peer is the damaged one, whose results are then in doubt', async () => {
    preferOne();
    damage(world.two);
    expect(await decrypt(await encrypt())).toEqual(plaintext);
    expect(world.one.count('encrypt')).toBe(1);
    expect((await expectAlarm('token-results-in-doubt', sickTokenAlarms(world.fixture))).about).toEqual([
      'two',
    ]);
  });

  it.each([
    ['once', (index: number) => index === 0],
    ['always', () => true],
  ])('quarantines a peer that gives another plaintext %s', async (_, isWrong) => {
    preferOne();
    world.two.fault = ({ index }) => (isWrong(index) ? 'wrong-bytes' : undefined);
    await encrypt();
    await vi.advanceTimersByTimeAsync(100);
    expect(states()).toEqual(['ready', 'blocked']);
    expect(lastAttempts()[1]).toMatchObject({ token: 'serial-two', outcome: 'mismatch' });
    expectExactCalls();
  });

  it('quarantines no peer that repeats its plaintext and passes its test', async () => {
    preferOne();
    const open = world.two.decrypt.bind(world.two);
    world.two.decrypt = async (operation, context) => {
      const opened = await open(operation, context);
      return context.isOwn ? opened : opened.reverse();
    };
    await encrypt();
    await vi.advanceTimersByTimeAsync(100);
    expect(states()).toEqual(['ready', 'ready']);
  });
});

describe('the known-answer test of a key in use', () => {
  it('is repeated beside a peer under a load that only decrypts, and dates the doubt from the last pass', async () => {
    const run = async (seconds: number) => {
      for (let i = 0; i < seconds; i++) {
        await inTime(Promise.all([world.use('decrypt'), world.use('decrypt')]));
        await vi.advanceTimersByTimeAsync(1000);
      }
    };
    const passedAt = Date.now() + 3_600_000;
    const now = vi.spyOn(Date, 'now').mockReturnValue(passedAt);
    await run(KNOWN_ANSWER_MS / 1000 + 4);
    now.mockRestore();
    expect(tests()).toEqual(
      expect.arrayContaining([`${KEYS.encrypt} serial-one`, `${KEYS.encrypt} serial-two`]),
    );

    world.one.fault = ({ kind }) => (kind === 'decrypt' ? 'wrong-bytes' : undefined);
    await run(KNOWN_ANSWER_MS / 1000 + 1);
    expect(states()).toEqual(['blocked', 'ready']);
    expect(world.one.findings[0]).toContain(`--since ${new Date(passedAt).toISOString().slice(0, 19)}Z`);
  });

  it('raises an alarm for a rejected canary, until the key passes again', async () => {
    world.two.drain();
    await encrypt();
    let fault: typeof REJECTED | undefined = REJECTED;
    failDecryptions(world.one, () => fault, true);
    await vi.advanceTimersByTimeAsync(KNOWN_ANSWER_MS);
    await encrypt();
    await vi.advanceTimersByTimeAsync(100);
    const raised = await expectAlarm('token-results-in-doubt', sickTokenAlarms(world.fixture));
    expect(raised.remedy[0].command).toMatch(/^lastmile audit query .*--token serial-one --since 20/);
    expect(states()).toEqual(['ready', 'draining']);

    fault = undefined;
    await inTime(world.fixture.keys.selfTestAll(world.one));
    expect(sickTokenAlarms(world.fixture)).toEqual([]);
  });
});
