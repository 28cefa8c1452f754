// @module-tag heavy

import { hash } from 'node:crypto';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { callerOf, callFor, failureOf, KeyUseFixture } from '../../test/fakes/key-use/key-use-fixture.ts';
import { AuditError } from '../audit/entry/entry.ts';
import type { KeyVersion } from './key-catalog.ts';
import { RESERVED_PREFIX } from './key-self-test.ts';

let fixture: KeyUseFixture;
beforeEach(() => {
  fixture = new KeyUseFixture();
});
afterEach(() => fixture.close());

const boundOn = (version: KeyVersion): readonly string[] =>
  fixture.keys.bindings(version.id).map(({ token }) => token.name);
const ckaIdOn = (version: KeyVersion): string =>
  version.objects.find(({ tokenSerial }) => tokenSerial === fixture.token.info.serial)!.ckaId;

async function loginAgain(): Promise<void> {
  fixture.token.login();
  await fixture.keys.settled();
}

describe('a new PKCS#11 login to a token', () => {
  it("makes the broker discard its old key handles, and use the token's keys again only after finding and self-testing them", async () => {
    const version = await fixture.create('app/k', 'ES256');
    const [before] = fixture.keys.bindings(version.id);
    fixture.token.login();
    expect(boundOn(version)).toEqual(['two']);
    await fixture.keys.settled();
    expect(boundOn(version)).toEqual(['one', 'two']);
    expect(fixture.keys.bindings(version.id)[0]!.object).not.toBe(before!.object);
    for (let i = 0; i < 8; i++) {
      await fixture.keyUse.signing.sign(callerOf(), callFor(), {
        key: 'app/k',
        version: 0,
        algorithm: 'ES256',
        content: { kind: 'message', bytes: Buffer.from('m') },
        der: false,
      });
    }
  });

  it('discards key handles from the previous login if that login was still looking them up', async () => {
    const versions = [await fixture.create('app/a', 'ES256'), await fixture.create('app/b', 'HS256')];
    const gate = fixture.token.hold('bind');
    fixture.token.login();
    await gate.reached;
    fixture.token.login();
    gate.release();
    await fixture.keys.settled();
    for (const version of versions) {
      expect(boundOn(version)).toEqual(['one', 'two']);
      await fixture.token.sign(
        {
          object: fixture.keys.bindings(version.id)[0]!.object,
          algorithm: version.algorithms[0]!,
          data: Buffer.alloc(32),
        },
        callFor(),
      );
    }
    expect(fixture.keys.report(fixture.token).unusable.size).toBe(0);
  });

  it('does not look up or self-test key versions that are destroyed or stored only on other tokens', async () => {
    await fixture.create('app/two', 'ES256', { tokens: ['two'] });
    const version = await fixture.create('app/one', 'ES256', { tokens: ['one'] });
    await fixture.catalog.add({
      ...version,
      version: 2,
      id: 'app/one#2',
      state: 'destroyed',
      objects: version.objects.map((object) => ({ ...object, ckaId: 'cd'.repeat(16) })),
    });
    fixture.forgetWhatWas();
    await loginAgain();
    expect(fixture.token.count('bind')).toBe(1);
    expect(fixture.keys.report(fixture.token)).toEqual({ proven: ['app/one#1'], unusable: new Map() });
  });
});

describe('a swapped key with the same CKA_ID and attributes', () => {
  it.each(['ES256', 'ES384', 'Ed25519', 'RS256', 'HS256', 'A256GCM', 'RSA-OAEP-256'])(
    'fails the self-test: %s',
    async (algorithm) => {
      const tokens = algorithm === 'RSA-OAEP-256' ? ['one'] : ['one', 'two'];
      const version = await fixture.create('app/k', algorithm, { tokens });
      fixture.token.replaceKey(ckaIdOn(version));
      await loginAgain();
      expect(boundOn(version)).toEqual(tokens.slice(1));
      expect(fixture.keys.report(fixture.token).unusable.get(version.id)).toBeDefined();
      const [proof] = fixture.log.of('key-proof');
      expect(proof).toMatchObject({ decision: 'deny', key: 'app/k', version: 1 });
      expect(
        fixture.lines.some(({ level, fields }) => level === 'error' && fields?.['key'] === version.id),
      ).toBe(true);
    },
  );

  it.each(['A256GCM', 'RSA-OAEP-256'])(
    'fails the self-test if the stored %s test ciphertext decrypts to the wrong bytes',
    async (algorithm) => {
      const version = await fixture.create('app/k', algorithm, { tokens: ['one'] });
      fixture.token.fault = ({ kind }) => (kind === 'decrypt' ? 'wrong-bytes' : undefined);
      await loginAgain();
      expect(boundOn(version)).toEqual([]);
    },
  );

  it('returns KEY_UNUSABLE to callers if no other token has the genuine key', async () => {
    const version = await fixture.create('app/k', 'HS256', { tokens: ['one'] });
    fixture.token.replaceKey(ckaIdOn(version));
    await loginAgain();
    const failure = await failureOf(
      fixture.keyUse.macs.compute(callerOf(), callFor(), {
        key: 'app/k',
        version: 0,
        algorithm: 'HS256',
        message: Buffer.from('m'),
      }),
    );
    expect(failure).toMatchObject({ reason: 'KEY_UNUSABLE', performed: 'no' });
    expect(fixture.token.count('sign')).toBe(1);
  });
});

describe('attributes that differ from the catalog or templates', () => {
  it.each([
    ['another public key', { publicKey: Buffer.from('another') }],
    ['another type', { spec: { type: 'ec', curve: 'P-384' } }],
    ['another purpose', { usages: ['decrypt', 'encrypt'] }],
    ['an extra usage', { usages: ['sign', 'verify', 'derive'] }],
    ['a missing usage', { usages: ['verify'] }],
    ['CKA_ALWAYS_AUTHENTICATE set', { alwaysAuthenticate: true }],
    ['CKA_SENSITIVE cleared', { sensitive: false }],
    ['CKA_EXTRACTABLE set', { extractable: true }],
    ['CKA_MODIFIABLE set', { modifiable: true }],
  ] as const)("neither uses nor self-tests a token's key object with %s", async (_what, altered) => {
    const version = await fixture.create('app/k', 'ES256');
    fixture.token.alter(ckaIdOn(version), altered);
    fixture.forgetWhatWas();
    await loginAgain();
    expect(boundOn(version)).toEqual(['two']);
    // The object is not even self-tested.
    expect(fixture.token.count('sign')).toBe(0);
  });
});

describe('key self-tests', () => {
  it("audits each self-test with the token's serial number and the sequence number of the PKCS#11 login", async () => {
    const version = await fixture.create('app/k', 'ES256');
    await loginAgain();
    expect(fixture.log.of('key-proof')).toEqual([
      expect.objectContaining({
        subject: 'lastmile',
        operation: 'prove',
        key: version.name,
        version: 1,
        decision: 'allow',
        performed: 'yes',
        detail: expect.objectContaining({ token: 'serial-one', login: fixture.token.loginGeneration }),
      }),
    ]);
  });

  it.each(['ES256', 'Ed25519', 'RS256'])(
    'records the digest of an %s public key on each token',
    async (algorithm) => {
      const { objects } = await fixture.create('app/k', algorithm);
      for (const token of fixture.tokens) {
        token.login();
        await fixture.keys.settled();
      }
      const digests = objects.map(({ tokenSerial: token, publicKey }) => ({
        detail: { token, publicKeySha256: hash('sha256', publicKey, 'hex') },
      }));
      expect(digests).toHaveLength(2);
      expect(fixture.log.of('key-proof')).toMatchObject(digests);
    },
  );

  it('records no public key for a secret key, or for a failed test', async () => {
    await fixture.create('app/secret', 'HS256');
    fixture.token.replaceKey(ckaIdOn(await fixture.create('app/k', 'ES256')));
    await loginAgain();
    const proofs = fixture.log.of('key-proof');
    expect(proofs.map(({ decision }) => decision).sort()).toEqual(['allow', 'deny']);
    for (const { detail } of proofs) expect(detail).not.toHaveProperty('publicKeySha256');
  });

  it('reports in the operational log a self-test that cannot be audited', async () => {
    await fixture.create('app/k', 'ES256');
    fixture.log.rejection = () => new AuditError('AUDIT_UNAVAILABLE', 'disk full');
    await loginAgain();
    expect(fixture.lines.map(({ message }) => message)).toContain(
      'cannot write a key self-test to the audit log',
    );
  });

  it('signs a fresh challenge with a reserved prefix that callers cannot use', async () => {
    await fixture.create('app/k', 'Ed25519', { tokens: ['one'] });
    const signed: Uint8Array[] = [];
    const { sign } = fixture.token;
    fixture.token.sign = (operation, context) => {
      signed.push(operation.data);
      return sign.call(fixture.token, operation, context);
    };
    await loginAgain();
    await loginAgain();
    const [first, second] = signed.map((data) => Buffer.from(data)) as [Buffer, Buffer];
    expect(first.subarray(0, RESERVED_PREFIX.length)).toEqual(RESERVED_PREFIX);
    expect(first.toString('latin1')).toContain(`${fixture.log.origin}\0app/k#1\0`);
    expect(first).not.toEqual(second);
    for (const content of [first, Buffer.from(RESERVED_PREFIX)]) {
      const failure = await failureOf(
        fixture.keyUse.signing.sign(callerOf(), callFor(), {
          key: 'app/k',
          version: 0,
          algorithm: 'Ed25519',
          content: { kind: 'message', bytes: content },
          der: false,
        }),
      );
      expect(failure.reason).toBe('REQUEST_INVALID');
    }
    expect(signed).toHaveLength(2);
  });

  it('marks a key unusable on a token that refuses the test signature, and reports the PKCS#11 error', async () => {
    const version = await fixture.create('app/k', 'ES256');
    fixture.token.fault = ({ kind }) =>
      kind === 'sign'
        ? { reason: 'KEY_UNUSABLE', performed: 'no', ckr: 'CKR_KEY_FUNCTION_NOT_PERMITTED' }
        : undefined;
    await loginAgain();
    expect(fixture.keys.report(fixture.token).unusable.get(version.id)).toContain(
      'CKR_KEY_FUNCTION_NOT_PERMITTED',
    );
    expect(fixture.keys.isRefuted(fixture.token, version.id)).toBe(false);
    expect(boundOn(version)).toEqual(['two']);
  });
});

it('stops using a token for a key that is missing from it', async () => {
  const version = await fixture.create('app/k', 'ES256');
  fixture.token.remove(ckaIdOn(version));
  await loginAgain();
  expect(boundOn(version)).toEqual(['two']);
  fixture.tokens[1]!.remove(version.objects[1]!.ckaId);
  fixture.keys.revoke(fixture.keys.bindings(version.id)[0]!, version.id, 'gone');
  expect(boundOn(version)).toEqual([]);
});

it("revoking a key handle from an earlier token login leaves the current login's handle usable", async () => {
  const version = await fixture.create('app/k', 'ES256');
  const earlier = fixture.keys.bindings(version.id).find(({ token }) => token === fixture.token)!;
  await loginAgain();
  fixture.keys.revoke(earlier, version.id, 'no object is bound to that reference');
  expect(boundOn(version).toSorted()).toEqual(['one', 'two']);
});

it('unloading a key version discards its token object handles and self-test results', async () => {
  const version = await fixture.create('app/k', 'ES256');
  fixture.keys.forget(version);
  expect(boundOn(version)).toEqual([]);
  expect(fixture.keys.report(fixture.token)).toEqual({ proven: [], unusable: new Map() });
});
