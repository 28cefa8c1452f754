import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { AdapterError } from '../../../hsm-adapters/adapter.ts';
import { decodeInputs } from '../../../policy/replay/replay-inputs.ts';
import {
  API,
  callerOf,
  callFor,
  failureOf,
  KeyUseFixture,
  policyOf,
} from '../../../test/fakes/key-use/key-use-fixture.ts';
import { associatedDataFor, parseCiphertext } from '../../keys/ciphertext.ts';

const NONE = new Uint8Array();
const plaintext = Buffer.from('the plaintext');
const encryptionContext = { customer: 'acme' };
const raw = { version: 1, algorithm: '', iv: NONE };

let fixture: KeyUseFixture;
beforeEach(async () => {
  fixture = new KeyUseFixture();
  await fixture.create('app/box', 'A256GCM');
});
afterEach(() => fixture.close());

const call = (method, request) =>
  fixture.keyUse.encryption[method](callerOf(), callFor(), {
    key: 'app/box',
    version: 0,
    algorithm: '',
    length: 0,
    plaintext,
    associatedData: NONE,
    ...request,
  });
const reasonOf = async (method, request) => (await failureOf(call(method, request))).reason;
const policyWith = (...rules) =>
  policyOf(
    JSON.stringify({
      version: 1,
      rules: rules.map((rule, i) => ({ id: `r${i}`, workloads: [API], keys: ['app/**'], ...rule })),
    }),
  );
const BOTH = { operations: ['decrypt-raw', 're-encrypt'] };

describe('an encryption context', () => {
  it.each(['encrypt', 'generateDataKey'])(
    'must match to decrypt the output of %s, even after re-encryption',
    async (method) => {
      const made = await call(method, { encryptionContext });
      const { ciphertext } = await call('reEncrypt', {
        ciphertext: made.ciphertext ?? made.wrapped,
        encryptionContext,
      });
      await call('decrypt', { ciphertext, encryptionContext });
      expect(fixture.log.entries.map(({ inputs }) => inputs.encryption)).toEqual(
        Array(3).fill(encryptionContext),
      );
      for (const wrong of [
        {},
        { encryptionContext: { customer: 'other' } },
        { associatedData: Buffer.from('\0\x13{"customer":"acme"}') },
      ])
        for (const reading of ['decrypt', 'reEncrypt'])
          expect(await reasonOf(reading, { ciphertext, ...wrong })).toBe('CIPHERTEXT_REJECTED');
    },
  );

  it.each([
    { ...[...'123456789'] },
    { a: 'é'.repeat(509) },
    { a: '' },
    { 'a=b': 'c' },
    { a: 'b\nc' },
    { a: '\ud800' },
  ])('rejects an invalid context and omits it from the audit entry (%#)', async (invalid) => {
    expect(await reasonOf('encrypt', { encryptionContext: invalid })).toBe('REQUEST_INVALID');
    expect(fixture.log.refusals[0].inputs).not.toHaveProperty('encryption');
  });

  it('rejects a context with RSA or raw decryption, which cannot authenticate it', async () => {
    const key = 'app/rsa';
    await fixture.create(key, 'RSA-OAEP-256');
    const { ciphertext } = await call('encrypt', { key });
    expect(await reasonOf('encrypt', { key, encryptionContext })).toBe('REQUEST_INVALID');
    expect(await reasonOf('decrypt', { key, ciphertext, encryptionContext })).toBe('CIPHERTEXT_REJECTED');
    fixture.policy = policyWith(BOTH);
    const request = { key, raw, ciphertext: parseCiphertext(ciphertext).sealed };
    expect((await call('decrypt', request)).plaintext).toEqual(plaintext);
    for (const method of ['decrypt', 'reEncrypt'])
      expect(await reasonOf(method, { ...request, encryptionContext })).toBe('REQUEST_INVALID');
  });
});

describe('adding an encryption context', () => {
  const adding = { encryptionContext, addEncryptionContext: true };

  it('binds the new ciphertext to it, and logs the request so that it can be replayed', async () => {
    const { ciphertext } = await call('reEncrypt', { ...(await call('encrypt', {})), ...adding });
    expect(fixture.log.entries.at(-1).inputs).toMatchObject({
      addedContext: true,
      encryption: encryptionContext,
    });
    expect((await call('decrypt', { ciphertext, encryptionContext })).plaintext).toEqual(plaintext);
    expect(await reasonOf('decrypt', { ciphertext })).toBe('CIPHERTEXT_REJECTED');
  });

  it('never replaces or removes a context', async () => {
    const { ciphertext } = await call('encrypt', { encryptionContext: { customer: 'globex' } });
    expect(await reasonOf('reEncrypt', { ciphertext, ...adding })).toBe('CIPHERTEXT_REJECTED');
    expect(await reasonOf('reEncrypt', { ciphertext, addEncryptionContext: true })).toBe('REQUEST_INVALID');
  });

  it.each([
    ['re-encrypt alone', { operations: ['re-encrypt', 'decrypt-raw'] }],
    ['decrypt alone', { operations: ['decrypt'] }],
    [
      'both only with the context',
      { operations: ['decrypt', 're-encrypt'], when: 'request.encryption.customer == "acme"' },
    ],
  ])('is denied to a workload that may %s', async (_name, rule) => {
    const { ciphertext } = await call('encrypt', {});
    fixture.policy = policyWith(rule);
    expect(await reasonOf('reEncrypt', { ciphertext, ...adding })).toBe('POLICY_DENIED');
  });
});

describe("a raw ciphertext without the broker's header", () => {
  const request = { raw, ciphertext: Buffer.alloc(40) };

  it.each([
    ['rules for other operations', [{ operations: ['decrypt', 're-encrypt'] }]],
    ['a deny rule for decrypt', [BOTH, { effect: 'deny', operations: ['decrypt'] }]],
    [
      'a deny rule that tests the operation',
      [BOTH, { effect: 'deny', operations: ['mac', 'decrypt'], when: 'request.operation == "decrypt"' }],
    ],
  ])('denies decryption and re-encryption if the policy has %s', async (_name, rules) => {
    fixture.policy = policyWith(...rules);
    for (const method of ['decrypt', 'reEncrypt'])
      expect(await reasonOf(method, request)).toBe('POLICY_DENIED');
  });

  it('re-encrypting it needs both the `decrypt-raw` and `re-encrypt` permissions, and a rate limit on either rule applies', async () => {
    await reasonOf('reEncrypt', request);
    const { decisionInputs } = decodeInputs(fixture.log.refusals[0].inputs);
    const decide = (...rules) =>
      policyWith(...rules).decide({
        spiffeId: API,
        operation: 're-encrypt',
        key: 'app/box',
        algorithm: 'A256GCM',
        decisionInputs,
      });
    const [read, write] = BOTH.operations.map((one) => ({ operations: [one] }));
    const limits = [{ max: 5, per: '1m', by: 'rule' }];
    expect(
      [
        decide(read),
        decide(write),
        decide({ ...read, limits }, { ...write, limits }),
        decide(read, write),
      ].map(({ effect }) => effect),
    ).toEqual(['deny', 'deny', 'deny', 'allow']);
    for (const rules of [[{ ...BOTH, limits }], [{ ...read, limits }, write], [{ ...write, limits }, read]])
      expect(decide(...rules).alternatives).toMatchObject([{ rule: 'r0', limits: [{ max: 5 }] }]);
  });

  it('is rejected for an AES key that the broker generated, even if a restore left the key decrypt-only', async () => {
    fixture.policy = policyWith(BOTH);
    const restored = { ...fixture.catalog.find('app/box', 1), decryptOnly: true };
    vi.spyOn(fixture.catalog, 'find').mockReturnValue(restored);
    for (const method of ['decrypt', 'reEncrypt'])
      expect(await reasonOf(method, request)).toBe('CIPHERTEXT_REJECTED');
    expect(fixture.tokens.flatMap(({ calls }) => calls)).toEqual([]);
  });

  it.each([
    { raw: { ...raw, version: 0 } },
    { raw: { ...raw, algorithm: 'A256CBC' } },
    { ciphertext: Buffer.alloc(65_565) },
  ])(
    'decryption is rejected if the key version is missing, the algorithm is unsupported, or the data exceeds 64 KiB (%#)',
    async (more) => {
      expect(await reasonOf('decrypt', { ...request, ...more })).toBe('REQUEST_INVALID');
    },
  );
});

it('does not quarantine a token that cannot decrypt an empty plaintext', async () => {
  for (const token of fixture.tokens)
    vi.spyOn(token, 'decrypt').mockRejectedValue(
      new AdapterError('CIPHERTEXT_REJECTED', 'too short', { performed: 'no' }),
    );
  expect(await reasonOf('encrypt', { plaintext: NONE })).toBe('REQUEST_INVALID');
  expect(fixture.tokens.map(({ state }) => state)).toEqual(['ready', 'ready']);
});

describe('raw decryption with an adopted AES key', () => {
  function adopt(decryptOnly = true) {
    fixture.policy = policyWith(BOTH);
    const adopted = { ...fixture.catalog.find('app/box', 1), provenance: 'bound', decryptOnly };
    vi.spyOn(fixture.catalog, 'find').mockReturnValue(adopted);
    fixture.forgetWhatWas();
  }

  async function expectRejection(request, why: string) {
    expect(await reasonOf('decrypt', { raw, ciphertext: Buffer.alloc(40), ...request })).toBe(
      'CIPHERTEXT_REJECTED',
    );
    expect(JSON.stringify(fixture.log.refusals)).toContain(why);
    expect(fixture.tokens.flatMap(({ calls }) => calls)).toEqual([]);
  }

  it.each([undefined, encryptionContext])(
    "does not open the broker's own ciphertext with the context %j",
    async (context) => {
      const { header, iv, sealed } = parseCiphertext(
        (await call('encrypt', { encryptionContext: context })).ciphertext,
      );
      adopt();
      await expectRejection(
        { ciphertext: Buffer.concat([iv, sealed]), associatedData: associatedDataFor(header, NONE, context) },
        'own format',
      );
    },
  );

  it.each([
    ['a short IV', { raw: { ...raw, iv: Buffer.alloc(11) } }],
    ['a long IV', { raw: { ...raw, iv: Buffer.alloc(17) } }],
    ['a short tag', { ciphertext: Buffer.alloc(27) }],
  ])('rejects %s', async (_what, request) => {
    adopt();
    await expectRejection(request, 'does not fit the key');
  });

  it('is rejected if the version also encrypts', async () => {
    adopt(false);
    await expectRejection({}, 'needs an adopted key version');
  });
});

it('rejects associated data with a raw RSA ciphertext, which cannot authenticate it', async () => {
  const key = 'app/rsa';
  await fixture.create(key, 'RSA-OAEP-256');
  const { sealed } = parseCiphertext((await call('encrypt', { key })).ciphertext);
  fixture.policy = policyWith(BOTH);
  expect(await reasonOf('decrypt', { key, raw, ciphertext: sealed, associatedData: plaintext })).toBe(
    'CIPHERTEXT_REJECTED',
  );
});

it("a rule that allows one customer's context does not allow the next request with another", async () => {
  fixture.policy = policyWith({ operations: ['encrypt'], when: 'request.encryption.customer == "acme"' });
  await call('encrypt', { encryptionContext });
  expect(await reasonOf('encrypt', { encryptionContext: { customer: 'other' } })).toBe('POLICY_DENIED');
});
