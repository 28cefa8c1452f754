// @module-tag slow
// @module-tag starts-first

import { afterAll, afterEach, beforeAll, describe, expect, it, vi } from 'vitest';
import { AdapterError } from '../../../hsm-adapters/adapter.ts';
import { RETURN_CODES } from '../../../hsm-adapters/profiles/return-codes.ts';
import { callerOf, callFor } from '../../fakes/key-use/key-use-fixture.ts';
import { ALWAYS, type Call } from '../../fakes/modules/faulty-cryptoki.ts';
import { IS_FULL } from '../../fakes/runner/property-runs.ts';
import { FaultyTokens, type Outcome } from './harness.ts';

/** Injects each error code at each call, between two real workers and SoftHSM2. */

const CODES = [
  'CKR_SESSION_HANDLE_INVALID',
  'CKR_DEVICE_ERROR',
  'CKR_DEVICE_REMOVED',
  'CKR_USER_NOT_LOGGED_IN',
  'CKR_HOST_MEMORY',
  'CKR_FUNCTION_FAILED',
  'CKR_SESSION_COUNT',
  'CKR_OPERATION_ACTIVE',
] as const;
const LANES = 12;

let all: FaultyTokens;
beforeAll(async () => {
  all = await FaultyTokens.start();
});
afterEach(() => {
  for (const { module } of all.tokens) module.heal();
});
afterAll(() => all?.close());

/**
 * Signs under load, calls `during` after a warm-up, and continues until `isOver` and at least `wanted` calls. Then
 * checks the invariants.
 */
async function underLoad(
  during: () => void = () => undefined,
  isOver: () => boolean = () => true,
  wanted = 80,
): Promise<readonly Outcome[]> {
  all.log.entries.length = 0;
  all.log.refusals.length = 0;
  const end = performance.now() + 45_000;
  let made = 0;
  let isBegun = false;
  const outcomes = await all.load(LANES, () => {
    made++;
    if (made > 20 && !isBegun) {
      isBegun = true;
      during();
    }
    return performance.now() > end || (made > wanted && isBegun && isOver());
  });
  expect(all.findings(outcomes)).toEqual([]);
  expect(isOver()).toBe(true);
  return outcomes;
}

const failed = (outcomes: readonly Outcome[]) => outcomes.flatMap(({ failure }) => failure ?? []);

describe('a lasting fault on one of two tokens', () => {
  const message = Buffer.from('a secret');
  const box = { key: 'app/box', version: 0, algorithm: 'A256GCM', associatedData: new Uint8Array() };
  const encrypt = () => all.keyUse.encryption.encrypt(callerOf(), callFor(), { ...box, plaintext: message });
  const computeMac = () =>
    all.keyUse.macs.compute(callerOf(), callFor(), {
      key: 'app/mac',
      version: 0,
      algorithm: 'HS256',
      message,
    });
  const expectToDecrypt = async ({ ciphertext }: { ciphertext: Uint8Array }) => {
    const { plaintext } = await all.keyUse.encryption.decrypt(callerOf(), callFor(), { ...box, ciphertext });
    expect(Buffer.from(plaintext)).toEqual(message);
  };
  let known: { ciphertext: Uint8Array; mac: Uint8Array };
  let signatures: Outcome[];
  beforeAll(async () => {
    known = { ...(await encrypt()), ...(await computeMac()) };
  });

  const requests = {
    sign: async () => void signatures.push(await all.sign()),
    mac: async () => expect((await computeMac()).mac).toEqual(known.mac),
    encrypt: async () => expectToDecrypt(await encrypt()),
    decrypt: () => expectToDecrypt(known),
  };
  const calls = [
    ['sign', 'C_SignInit'],
    ['sign', 'C_Sign'],
    ['mac', 'C_SignInit'],
    ['mac', 'C_Sign'],
    ['encrypt', 'C_GenerateRandom'],
    ['encrypt', 'C_EncryptInit'],
    ['encrypt', 'C_Encrypt'],
    ['encrypt', 'C_DecryptInit'],
    ['encrypt', 'C_Decrypt'],
    ['decrypt', 'C_DecryptInit'],
    ['decrypt', 'C_Decrypt'],
  ] as const;
  const alwaysInFull = [
    'CKR_MECHANISM_PARAM_INVALID',
    'CKR_ENCRYPTED_DATA_INVALID',
    'CKR_KEY_HANDLE_INVALID',
    '0x80000384',
  ];
  // The sample tries each of the other codes in one call.
  const cases = [...RETURN_CODES.map(([, name]) => name), '0x80000384'].flatMap((code, row) =>
    calls
      .filter((_, column) => IS_FULL || alwaysInFull.includes(code) || column === row % calls.length)
      .map(([operation, call]) => [operation, call, code] as const),
  );

  /** Sends the first attempts to the first token, and leaves the second available for retries. */
  async function onFirstToken(request: () => Promise<void>): Promise<void> {
    const other = all.adapters[1]!;
    other.drain();
    const responses = [request(), request()];
    other.undrain();
    await Promise.all(responses);
  }

  /** Encrypts until the worker needs a new block of IVs from the token. */
  async function useUpIvs(): Promise<never> {
    const { token, object } = all.keys.bindings('app/box#1').find((one) => one.token === all.adapters[0])!;
    for (;;) await token.encrypt(object, message, message, callFor());
  }

  function isBack(): boolean {
    const token = all.adapters[0]!;
    const { marks, circuit } = all.pool.load(token);
    return marks.length === 0 && circuit !== 'open' && all.keys.report(token).proven.length === 3;
  }

  it.each(cases)(
    'fails no %s request while %s returns %s, and the token returns alone',
    async (operation, call, code) => {
      const { module, adapter } = all.tokens[0]!;
      const request = requests[operation];
      signatures = [];
      all.log.entries.length = 0;
      all.log.refusals.length = 0;
      module.fail(call, code, ALWAYS);
      try {
        if (call === 'C_GenerateRandom') await expect(useUpIvs()).rejects.toMatchObject({ ckr: code });
        await onFirstToken(request);
        await all.pool.marks.settled();
        await all.tick();
        await Promise.all([request(), request()]);
        expect(all.uses.flatMap(({ attempts = [] }) => attempts.map(({ ckr }) => ckr))).toContain(code);
        expect(isBack()).toBe(false);
      } finally {
        module.heal();
        await all.recovered();
        await vi.waitUntil(() => all.tick().then(isBack), { interval: 1, timeout: 20_000 });
        await all.tick();
      }
      await onFirstToken(request);
      const { attempts = [] } = all.uses.findLast((use) => use.operation === operation)!;
      expect(attempts.filter(({ confirms }) => !confirms)).toMatchObject([
        { token: adapter.info!.serial, outcome: 'ok' },
      ]);
      expect(failed(signatures)).toEqual([]);
      expect(all.findings(signatures)).toEqual([]);
    },
  );
});

describe.each(CODES)('recovery after a PKCS#11 module returns the error %s', (code) => {
  // Calls of a millisecond run on threads of the worker, shorter ones on its own (cryptoki/call-placement.ts).
  describe.each([0, 1])('PKCS#11 errors under load, when each C_Sign call is delayed by %d ms', (delayMs) => {
    it.each(['C_SignInit', 'C_Sign'] as const)(
      'audits and retries a failure in %s, so that no call fails',
      async (call) => {
        const { module, adapter } = all.tokens[0]!;
        module.delay('C_Sign', delayMs);
        const before = module.fired(call);
        const outcomes = await underLoad(
          () => module.fail(call, code),
          () => module.fired(call) > before,
        );
        const attempts = all.uses.flatMap((use) => use.attempts ?? []);
        const [told, ...more] = attempts.filter(({ ckr }) => ckr === code);
        expect(told).toMatchObject({ token: adapter.info!.serial, outcome: 'failed' });
        // A code from *Init came before the key was used.
        if (call === 'C_SignInit') expect(told!.performed).toBe('no');
        expect(more).toEqual([]);
        expect(failed(outcomes)).toEqual([]);
        await all.recovered();
      },
    );

    it('retries when C_Sign fails after signing, and audits exactly the released signatures', async () => {
      const { module } = all.tokens[0]!;
      module.delay('C_Sign', delayMs);
      const before = module.fired('C_Sign');
      const outcomes = await underLoad(
        () => module.fail('C_Sign', code, 2, 'after'),
        () => module.fired('C_Sign') > before,
      );
      expect(failed(outcomes)).toEqual([]);
      module.heal();
      await all.recovered();
      // Two failures can open the circuit breaker, whose probe would then take the next case's fault.
      await serves(0);
    });
  });

  it('fails over while one token fails every signature, and recovers that token', async () => {
    const { module, adapter } = all.tokens[0]!;
    const before = module.fired('C_Sign');
    const outcomes = await underLoad(
      () => module.fail('C_Sign', code, ALWAYS),
      () => module.fired('C_Sign') > before + 1 || adapter.state === 'down',
      400,
    );
    expect(failed(outcomes)).toEqual([]);
    module.heal();
    // The token failed its self-tests or was marked down. A new worker repeats them.
    module.crash('C_GenerateRandom');
    await adapter.random(8, callFor()).catch((error: unknown) => expect(error).toBeInstanceOf(AdapterError));
    await all.recovered();
    await serves(0);
  });

  it.each(['C_EncryptInit', 'C_Encrypt', 'C_DecryptInit', 'C_Decrypt', 'C_GenerateRandom'] as const)(
    'encryption still round-trips after a failure in %s',
    async (call) => {
      const { module } = all.tokens[0]!;
      const before = module.fired(call);
      module.fail(call, code);
      await untilFired(call, before);
      await all.recovered();
    },
  );

  it.each([
    'C_Initialize',
    'C_GetSlotList',
    'C_GetTokenInfo',
    'C_OpenSession',
    'C_FindObjectsInit',
    'C_FindObjects',
    'C_GetAttributeValue',
  ] as const)(
    "a token's keys become usable again after the PKCS#11 call %s fails while its worker restarts",
    async (call: Call) => {
      const { module, adapter } = all.tokens[0]!;
      const before = module.fired(call);
      module.fail(call, code);
      module.crash('C_GenerateRandom');
      await adapter
        .random(8, callFor())
        .catch((error: unknown) => expect(error).toBeInstanceOf(AdapterError));
      await underLoad(
        () => undefined,
        () => module.fired(call) > before,
      );
      await serves(0);
      await all.recovered();
    },
  );
});

/** Encrypts and decrypts until the module has failed this call. */
async function untilFired(call: Call, before: number, opens = true): Promise<void> {
  const { module } = all.tokens[0]!;
  const plaintext = Buffer.from('a secret');
  const associatedData = new Uint8Array();
  const end = performance.now() + 45_000;
  while (module.fired(call) === before) {
    expect(performance.now()).toBeLessThan(end);
    await Promise.all(
      Array.from({ length: LANES }, async () => {
        const { ciphertext } = await all.keyUse.encryption.encrypt(callerOf(), callFor(), {
          key: 'app/box',
          version: 0,
          algorithm: 'A256GCM',
          plaintext,
          associatedData,
        });
        if (!opens) return;
        const opened = await all.keyUse.encryption.decrypt(callerOf(), callFor(), {
          key: 'app/box',
          ciphertext,
          associatedData,
        });
        expect(Buffer.from(opened.plaintext)).toEqual(plaintext);
      }),
    );
  }
}

/** Until the token signs for callers again. */
async function serves(index: number): Promise<void> {
  const { module } = all.tokens[index]!;
  await all.pool.marks.settled();
  await all.tick();
  const before = module.calls('C_Sign');
  await underLoad(
    () => undefined,
    () => module.calls('C_Sign') > before + LANES,
  );
}

describe("a flipped bit in a token's output", () => {
  it('withholds a corrupt ciphertext, whose generic code quarantines no token', async () => {
    const { module, adapter } = all.tokens[0]!;
    const before = module.fired('C_Encrypt');
    module.corrupt('C_Encrypt');
    await untilFired('C_Encrypt', before);
    expect(adapter.state).not.toBe('blocked');
  });

  it.each(['C_Sign', 'C_Decrypt'] as const)(
    'withholds corrupt %s output and quarantines the token',
    async (call) => {
      const { module, adapter } = all.tokens[0]!;
      const before = module.fired(call);
      module.corrupt(call);
      if (call === 'C_Sign') {
        const outcomes = await underLoad(
          () => undefined,
          () => module.fired(call) > before,
        );
        expect(failed(outcomes)).toEqual([]);
        expect(all.uses.flatMap(({ attempts }) => attempts ?? []).map(({ outcome }) => outcome)).toContain(
          'mismatch',
        );
        // The broker cannot check a caller's decryption, but it can check a fresh encryption.
      } else await untilFired(call, before, false);
      expect(adapter.state).toBe('blocked');
      expect(all.log.of('token').at(-1)).toMatchObject({ operation: 'quarantine', decision: 'deny' });
      await adapter.unblock();
      await all.recovered();
    },
  );
});
