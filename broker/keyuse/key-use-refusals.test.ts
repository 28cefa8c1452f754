// @module-tag heavy

// This file is long because denials leak nothing only if they are all identical, so they are tested together.

import { randomBytes } from 'node:crypto';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { parseKeyPattern } from '../../policy/rule/pattern.ts';
import {
  API,
  callerOf,
  callFor,
  everyUse,
  failureOf,
  KEYS,
  KeyUseFixture,
  OTHER,
  USES,
  type UseName,
} from '../../test/fakes/key-use/key-use-fixture.ts';
import { AuditError } from '../audit/entry/entry.ts';
import type { KeyVersion } from '../keys/key-catalog.ts';
import type { KeyState } from '../keys/key-state.ts';

const DENIED = {
  reason: 'POLICY_DENIED',
  message: 'the policy does not allow this',
  performed: 'no',
  metadata: {},
};
const NONE = new Uint8Array();
const message = { kind: 'message', bytes: Buffer.from('m') } as const;
const aSecond = (): number => Date.now() + 1_000;
const expired = () => callerOf(API, Date.now() - 1);

let fixture: KeyUseFixture;
let uses: Awaited<ReturnType<typeof everyUse>>;

beforeEach(async () => {
  fixture = new KeyUseFixture();
  uses = await everyUse(fixture);
});
afterEach(() => fixture.close());

const callsOfTokens = (): number => fixture.tokens.reduce((sum, token) => sum + token.calls.length, 0);

const sign = (
  key: string,
  options: { caller?: ReturnType<typeof callerOf>; version?: number; algorithm?: string } = {},
): Promise<unknown> =>
  fixture.keyUse.signing.sign(options.caller ?? callerOf(), callFor(), {
    key,
    version: options.version ?? 0,
    algorithm: options.algorithm ?? 'ES256',
    content: message,
    der: false,
  });

describe('policy denials', () => {
  it.each(USES.filter((use) => use !== 'random'))(
    'denies %s with the same error whether the key is missing, forbidden to the caller or reserved for the broker',
    async (use) => {
      await fixture.create(
        'app/closed',
        use === 'sign' ? 'ES256' : use.includes('mac') ? 'HS256' : 'A256GCM',
      );
      const own = { sign: KEYS.sign, mac: KEYS.mac, 'verify-mac': KEYS.mac }[use as string] ?? KEYS.encrypt;
      const failures = [
        await failureOf(uses[use](callerOf(OTHER), callFor(), own)),
        await failureOf(uses[use](callerOf(OTHER), callFor(), 'app/nothing')),
        await failureOf(uses[use](callerOf(), callFor(), 'app/nothing')),
        await failureOf(uses[use](callerOf(), callFor(), 'app/closed')),
        await failureOf(uses[use](callerOf(), callFor(), 'treasury/key')),
        await failureOf(uses[use](callerOf(), callFor(), 'lastmile/log')),
      ];
      for (const failure of failures) expect(failure).toMatchObject(DENIED);
      expect(
        fixture.log.refusals.map(({ reason, decision, performed }) => [reason, decision, performed]),
      ).toEqual(failures.map(() => ['POLICY_DENIED', 'deny', 'no']));
      expect(callsOfTokens()).toBe(0);
      expect(fixture.log.uses).toEqual([]);
    },
  );

  it('reveals no key state, purpose, algorithm, version or freeze to an unauthorised caller', async () => {
    fixture.freezes.put({ kind: 'key', subject: KEYS.sign, reason: 'drill', by: 'alice', since: 'now' });
    for (const token of fixture.tokens) token.setState('down');
    for (const [key, options] of [
      [KEYS.sign, {}],
      [KEYS.encrypt, {}],
      [KEYS.sign, { algorithm: 'ES512' }],
      [KEYS.sign, { version: 99 }],
    ] as const) {
      expect(await failureOf(sign(key, { ...options, caller: callerOf(OTHER) }))).toMatchObject(DENIED);
    }
  });

  it("denies the broker's own keys even if the policy allows them", async () => {
    await fixture.create('lastmile/log', 'Ed25519');
    const { policy } = fixture;
    fixture.policy = {
      ...policy,
      hash: policy.hash,
      isDeniedOnlyByAddress: () => false,
      decide: () => ({ effect: 'allow', rule: 'careless', policyHash: policy.hash }),
      usableOperations: () => ['sign', 'verify'],
      keyPatterns: () => [parseKeyPattern('**')],
    };
    expect(await failureOf(sign('lastmile/log', { algorithm: 'Ed25519' }))).toMatchObject(DENIED);
    const asked = { key: 'lastmile/log', version: 0, all: true };
    expect(await failureOf(fixture.keyUse.lookup.publicKey(callerOf(), callFor(), asked))).toMatchObject(
      DENIED,
    );
    const listed = await fixture.keyUse.lookup.usableKeys(callerOf(), callFor());
    expect(listed.map(({ version }) => version.name)).not.toContain('lastmile/log');
    expect(callsOfTokens()).toBe(0);
  });

  it('returns the generic POLICY_DENIED error for an unknown key version', async () => {
    expect(await failureOf(sign(KEYS.sign, { version: 2 }))).toMatchObject(DENIED);
  });

  it('returns the generic POLICY_DENIED error for an unauthorised request for random bytes', async () => {
    expect(await failureOf(uses.random(callerOf(OTHER)))).toMatchObject(DENIED);
  });

  it('returns the generic POLICY_DENIED error for Verify and GetPublicKey on forbidden, missing and reserved keys', async () => {
    for (const [caller, key] of [
      [OTHER, KEYS.sign],
      [OTHER, 'app/nothing'],
      [API, 'app/nothing'],
      [API, 'lastmile/log'],
    ] as const) {
      const asked = { key, version: 0, all: true };
      expect(
        await failureOf(fixture.keyUse.lookup.publicKey(callerOf(caller), callFor(), asked)),
      ).toMatchObject(DENIED);
      const verification = {
        ...asked,
        algorithm: 'ES256',
        content: message,
        signature: Buffer.alloc(64, 1),
        der: false,
      };
      expect(
        await failureOf(fixture.keyUse.verification.verify(callerOf(caller), callFor(), verification)),
      ).toMatchObject(DENIED);
    }
  });

  it('lists only the keys that the caller may use', async () => {
    await fixture.create('app/closed', 'ES256');
    await fixture.create('treasury/key', 'ES256');
    const listed = await fixture.keyUse.lookup.usableKeys(callerOf(), callFor());
    expect(listed.map(({ version, operations }) => [version.name, operations])).toEqual([
      [KEYS.encrypt, ['encrypt', 'decrypt', 're-encrypt', 'generate-data-key']],
      [KEYS.mac, ['mac', 'verify-mac']],
      [KEYS.sign, ['sign', 'verify']],
    ]);
    expect(await fixture.keyUse.lookup.usableKeys(callerOf(OTHER), callFor())).toEqual([]);
  });
});

describe('order of checks', () => {
  it('validates the request, then the caller, then evaluates the policy', async () => {
    const malformed = (caller = callerOf()) => sign('not a name', { caller });
    expect((await failureOf(malformed(expired()))).reason).toBe('REQUEST_INVALID');
    expect((await failureOf(sign('treasury/key', { caller: expired() }))).reason).toBe('SVID_EXPIRED');
    fixture.freezes.put({ kind: 'workload', subject: OTHER, reason: 'r', by: 'b', since: 's' });
    expect((await failureOf(sign(KEYS.sign, { caller: callerOf(OTHER) }))).reason).toBe('CREDENTIAL_FROZEN');
    expect(fixture.log.refusals.map(({ reason }) => reason)).toEqual([
      'REQUEST_INVALID',
      'SVID_EXPIRED',
      'CREDENTIAL_FROZEN',
    ]);
  });

  it.each([
    ['workload', API],
    ['trust-domain', 'example.org'],
    ['credential', 'ab'.repeat(32)],
  ] as const)('rejects every operation of a frozen %s before any token call', async (kind, subject) => {
    fixture.freezes.put({ kind, subject, reason: 'r', by: 'b', since: 's' });
    for (const use of USES) {
      expect(await failureOf(uses[use]())).toMatchObject({ reason: 'CREDENTIAL_FROZEN', performed: 'no' });
    }
    expect(
      (await failureOf(fixture.keyUse.callerValidator.identify(callerOf(), callFor(), 'get-receipt'))).reason,
    ).toBe('CREDENTIAL_FROZEN');
    expect(callsOfTokens()).toBe(0);
    expect(fixture.log.refusals).toHaveLength(USES.length + 1);
  });

  it('accepts an SVID only until it expires', async () => {
    await sign(KEYS.sign, { caller: callerOf(API, aSecond()) });
    for (const use of USES) expect((await failureOf(uses[use](expired()))).reason).toBe('SVID_EXPIRED');
    expect((await failureOf(fixture.keyUse.lookup.usableKeys(expired(), callFor()))).reason).toBe(
      'SVID_EXPIRED',
    );
  });

  it.each(['AUDIT_UNAVAILABLE', 'AUDIT_INCONSISTENT'] as const)(
    'calls neither the policy nor a token while the audit log is %s',
    async (reason) => {
      fixture.log.failure = new AuditError(reason, 'disk full');
      fixture.policy = {
        ...fixture.policy,
        decide: () => {
          throw new Error('policy was asked');
        },
      };
      for (const use of USES) {
        const failure = await failureOf(uses[use]());
        expect(failure).toMatchObject({ reason, performed: 'no' });
        expect(failure.message).not.toContain('disk full');
      }
      expect(callsOfTokens()).toBe(0);
    },
  );

  it('queries the policy with the key’s only algorithm if the caller names none', async () => {
    const asked: string[] = [];
    const { policy } = fixture;
    fixture.policy = {
      ...policy,
      hash: policy.hash,
      usableOperations: (...asked) => policy.usableOperations(...asked),
      isDeniedOnlyByAddress: () => false,
      decide: (query) => {
        asked.push(query.algorithm);
        return policy.decide(query);
      },
    };
    await fixture.keyUse.encryption.encrypt(callerOf(), callFor(), {
      key: KEYS.encrypt,
      version: 0,
      algorithm: '',
      plaintext: Buffer.from('p'),
      associatedData: NONE,
    });
    await failureOf(uses['data-key'](callerOf(), callFor(), 'app/nothing'));
    expect(asked).toEqual(['A256GCM', '']);
  });
});

describe('key-specific errors for authorised callers', () => {
  it('reports a frozen key as unusable', async () => {
    fixture.freezes.put({ kind: 'key', subject: KEYS.sign, reason: 'r', by: 'b', since: 's' });
    expect(await failureOf(sign(KEYS.sign))).toMatchObject({ reason: 'KEY_UNUSABLE', performed: 'no' });
  });

  it('rejects signing with an encryption key, and encryption or a MAC with a signing key, as REQUEST_INVALID', async () => {
    expect(await failureOf(sign(KEYS.encrypt))).toMatchObject({
      reason: 'REQUEST_INVALID',
      message: 'the key is for encrypt',
    });
    expect((await failureOf(uses.encrypt(callerOf(), callFor(), KEYS.sign))).reason).toBe('REQUEST_INVALID');
    expect((await failureOf(uses.mac(callerOf(), callFor(), KEYS.sign))).reason).toBe('REQUEST_INVALID');
  });

  it('reports an algorithm mismatch', async () => {
    for (const algorithm of ['ES384', 'RS256', 'Ed25519']) {
      expect(await failureOf(sign(KEYS.sign, { algorithm }))).toMatchObject({
        reason: 'REQUEST_INVALID',
        message: 'algorithm does not fit the key, which is for ES256',
      });
    }
    expect(callsOfTokens()).toBe(0);
  });

  it.each([
    ['pre-activation', false],
    ['suspended', false],
    ['deactivated', true],
    ['compromised', false],
    ['destroyed', false],
  ] as readonly (readonly [KeyState, boolean])[])(
    'refuses to sign with a %s version, and verifies only with a deactivated one',
    async (state, reads) => {
      const version = fixture.catalog.find(KEYS.sign, 1)!;
      await fixture.catalog.add({ ...elsewhere(version), version: 2, id: `${version.name}#2`, state });
      expect(await failureOf(sign(KEYS.sign, { version: 2 }))).toMatchObject({
        reason: 'KEY_UNUSABLE',
        message: `this version of the key is ${state}`,
      });
      const { signature } = (await sign(KEYS.sign)) as { signature: Uint8Array };
      const verifying = fixture.keyUse.verification.verify(callerOf(), callFor(), {
        key: KEYS.sign,
        version: 2,
        algorithm: 'ES256',
        content: message,
        signature,
        der: false,
      });
      if (reads) expect(await verifying).toEqual({ valid: true, version: 2, versionsUntried: false });
      else expect((await failureOf(verifying)).reason).toBe('KEY_UNUSABLE');
    },
  );

  it('refuses to encrypt with a decrypt-only key', async () => {
    const version = fixture.catalog.find(KEYS.encrypt, 1)!;
    await fixture.catalog.add({ ...elsewhere(version), name: 'app/old', id: 'app/old#1', decryptOnly: true });
    for (const use of ['encrypt', 'data-key'] as const) {
      expect((await failureOf(uses[use](callerOf(), callFor(), 'app/old'))).reason).toBe('KEY_UNUSABLE');
    }
    expect(callsOfTokens()).toBe(0);
  });
});

describe('a malformed request', () => {
  const request = { key: KEYS.sign as string, version: 0, algorithm: 'ES256', content: message, der: false };
  const bytes = (n: number) => new Uint8Array(n).fill(7);
  const reserved = Buffer.from('lastmile-proof-v1\0anything');

  it.each([
    ['no key', { key: '' }, 'key name is missing'],
    ['a key name with a space', { key: 'app/ sign' }, 'key name is malformed'],
    ['path traversal in the key name', { key: 'app/../sign' }, 'key name is malformed'],
    ['neither message nor digest', { content: undefined }, 'neither message nor digest is given'],
    [
      'a message over 1 MiB',
      { content: { kind: 'message', bytes: bytes(1024 * 1024 + 1) } },
      'message is over 1 MiB. Send its SHA256 digest instead',
    ],
    [
      'a short digest',
      { content: { kind: 'digest', bytes: bytes(31) } },
      'digest must be 32 bytes for ES256',
    ],
    [
      'an overlong digest',
      { content: { kind: 'digest', bytes: bytes(64) } },
      "digest must be 32 bytes for ES256, unless the key has `anyDigest: true` in the policy's `keys` section",
    ],
    [
      'a digest for Ed25519',
      { algorithm: 'Ed25519', content: { kind: 'digest', bytes: bytes(32) } },
      'Ed25519 signs messages, not digests',
    ],
    [
      'a digest for ML-DSA',
      { algorithm: 'ML-DSA-65', content: { kind: 'digest', bytes: bytes(64) } },
      'ML-DSA-65 signs messages, not digests',
    ],
    ['DER output for Ed25519', { algorithm: 'EdDSA', der: true }, 'only ECDSA signatures have a DER form'],
    [
      'an encryption algorithm',
      { algorithm: 'A256GCM' },
      'algorithm is not a signature algorithm: use its JOSE name, such as ES256',
    ],
    [
      'the prefix reserved for self-tests',
      { content: { kind: 'message', bytes: reserved } },
      'message begins with a prefix that is reserved for key self-tests',
    ],
  ] as const)('rejects a sign request with %s', async (_what, change, text) => {
    const failure = await failureOf(
      fixture.keyUse.signing.sign(callerOf(), callFor(), { ...request, ...change } as typeof request),
    );
    expect(failure).toMatchObject({ reason: 'REQUEST_INVALID', message: text, performed: 'no' });
    expect(fixture.log.refusals).toHaveLength(1);
    expect(callsOfTokens()).toBe(0);
  });

  it('suggests signing a digest or manifest for an oversized Ed25519 message', async () => {
    const failure = await failureOf(
      fixture.keyUse.signing.sign(callerOf(), callFor(), {
        ...request,
        algorithm: 'Ed25519',
        content: { kind: 'message', bytes: bytes(1024 * 1024 + 1) },
      }),
    );
    expect(failure.message).toContain('sign a digest or manifest of it as the message');
  });

  it('rejects invalid encrypt, data key, MAC, decrypt and random requests', async () => {
    const { keyUse } = fixture;
    const box = { key: KEYS.encrypt, version: 0, algorithm: 'A256GCM', associatedData: NONE };
    const mac = { key: KEYS.mac, version: 0, algorithm: 'HS256' };
    const attempts = [
      keyUse.encryption.encrypt(callerOf(), callFor(), { ...box, plaintext: bytes(64 * 1024 + 1) }),
      keyUse.encryption.encrypt(callerOf(), callFor(), {
        ...box,
        plaintext: bytes(1),
        associatedData: bytes(64 * 1024 + 1),
      }),
      keyUse.encryption.generateDataKey(callerOf(), callFor(), { ...box, length: 33 }),
      keyUse.macs.compute(callerOf(), callFor(), { ...mac, message: reserved }),
      keyUse.macs.verify(callerOf(), callFor(), { ...mac, message: reserved, mac: bytes(32) }),
      keyUse.encryption.decrypt(callerOf(), callFor(), { ...box, ciphertext: NONE }),
      keyUse.encryption.decrypt(callerOf(), callFor(), { ...box, ciphertext: bytes(64 * 1024 + 513) }),
      keyUse.random.draw(callerOf(), callFor(), 0),
      keyUse.random.draw(callerOf(), callFor(), 1025),
    ];
    for (const attempt of attempts) expect((await failureOf(attempt)).reason).toBe('REQUEST_INVALID');
    expect(fixture.log.refusals).toHaveLength(attempts.length);
    expect(callsOfTokens()).toBe(0);
  });
});

describe('a refusal that cannot be audited', () => {
  it.each(USES as readonly UseName[])(
    'returns AUDIT_UNAVAILABLE instead of the refusal for %s',
    async (use) => {
      fixture.log.rejection = () => new AuditError('AUDIT_UNAVAILABLE', 'disk full');
      expect(await failureOf(uses[use](callerOf(OTHER)))).toMatchObject({
        reason: 'AUDIT_UNAVAILABLE',
        performed: 'no',
      });
      expect(await failureOf(uses[use](expired()))).toMatchObject({ reason: 'AUDIT_UNAVAILABLE' });
    },
  );
});

/** Copies the version with new CKA_IDs, because an object belongs to only one version. */
function elsewhere(version: KeyVersion): KeyVersion {
  const objects = version.objects.map((object) => ({ ...object, ckaId: randomBytes(16).toString('hex') }));
  return { ...version, objects };
}
