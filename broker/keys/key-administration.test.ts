import { createHash, createPublicKey, ECDH, generateKeyPairSync, type KeyObject } from 'node:crypto';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import type { NewObject, ObjectAttributes } from '../../hsm-adapters/adapter.ts';
import { callerOf, callFor, failureOf, KeyUseFixture } from '../../test/fakes/key-use/key-use-fixture.ts';
import { makeMaterial } from '../../test/fakes/tokens/fake-token-crypto.ts';
import type { Content } from '../keyuse/request-validation.ts';
import { publicKeyOf } from './existing-object.ts';
import type { ImportKeyOptions } from './new-key-request.ts';

let fixture: KeyUseFixture;
beforeEach(() => {
  fixture = new KeyUseFixture();
});
afterEach(() => fixture.close());

const CKA_ID = 'ab'.repeat(16);
const bound = (more: Partial<ImportKeyOptions> = {}): ImportKeyOptions => ({
  key: 'app/bound',
  purpose: '',
  algorithms: ['ES256'],
  token: 'one',
  verify: '',
  source: { ckaId: CKA_ID },
  ...more,
});

function place(spec: NewObject['spec'], purpose: NewObject['purpose'], more: Partial<ObjectAttributes> = {}) {
  return fixture.token.place({ ckaId: CKA_ID, label: 'theirs', spec, purpose }, more);
}

describe('importing a key from an HSM token', () => {
  it('imports an existing token object in place, and infers that it is a signing key', async () => {
    place({ type: 'ec', curve: 'P-256' }, 'sign');
    const version = await fixture.administration.importKey(bound());
    expect(version).toMatchObject({ purpose: 'sign', provenance: 'bound', objects: [{ ckaId: CKA_ID }] });
  });

  it.each(['lastmile/log', 'app/mine'])(
    'rejects an object that already belongs to a key: %s',
    async (name) => {
      const owner = await fixture.create(name, 'Ed25519', { tokens: ['one'] });
      const failure = await failureOf(
        fixture.administration.importKey(
          bound({ algorithms: ['Ed25519'], source: { label: `${name}#1` }, key: 'app/stolen' }),
        ),
      );
      expect(failure).toMatchObject({
        reason: 'REQUEST_INVALID',
        message: `that object already belongs to ${owner.id}`,
      });
      expect(fixture.catalog.versions('app/stolen')).toEqual([]);
    },
  );

  it('refuses the same key pair under another CKA_ID', async () => {
    const owner = await fixture.create('app/mine', 'ES256', { tokens: ['one'] });
    place({ type: 'ec', curve: 'P-256' }, 'sign', { publicKey: owner.objects[0]!.publicKey });
    expect(await failureOf(fixture.administration.importKey(bound()))).toMatchObject({
      reason: 'REQUEST_INVALID',
      message: 'that object already belongs to app/mine#1',
    });
  });

  it.each(['HS256', 'A256GCM'])(
    'refuses a restored copy of a secret key on another token: %s',
    async (algorithm) => {
      const [{ ckaId }] = (await fixture.create('app/mine', algorithm, { tokens: ['one'] })).objects;
      const other = fixture.tokens[1];
      other.restore(fixture.token);
      other.alter(ckaId, { modifiable: true });
      const copy = bound({ algorithms: [algorithm], token: other.name, source: { ckaId } });
      expect(await failureOf(fixture.administration.importKey(copy))).toMatchObject({
        reason: 'REQUEST_INVALID',
        message: expect.stringContaining('that object is a copy of app/mine#1'),
      });

      other.fault = () => ({ reason: 'TOKEN_UNREACHABLE', performed: 'no' });
      expect((await failureOf(fixture.administration.importKey(copy))).reason).toBe('TOKEN_UNREACHABLE');
      other.fault = () => undefined;

      // Devices with short IDs give unrelated keys the same one.
      other.replaceKey(ckaId);
      expect((await fixture.administration.importKey(copy)).id).toBe('app/bound#1');
    },
  );

  it('reads a compressed public key as the catalog stores it, so that its owner is found', () => {
    const spki = generateKeyPairSync('ec', { namedCurve: 'P-256' }).publicKey.export({
      type: 'spki',
      format: 'der',
    });
    const point = ECDH.convertKey(spki.subarray(-65), 'prime256v1', undefined, 'hex', 'compressed');
    const der = Buffer.from(`3039301306072a8648ce3d020106082a8648ce3d030107032200${point}`, 'hex');
    const pem = `-----BEGIN PUBLIC KEY-----\n${der.toString('base64')}\n-----END PUBLIC KEY-----\n`;
    expect(Buffer.from(publicKeyOf(pem))).toEqual(spki);
  });

  it('imports a next version in pre-activation, leaving the current one active', async () => {
    await fixture.create('app/sign', 'ES256');
    place({ type: 'ec', curve: 'P-256' }, 'sign');
    const next = bound({ key: 'app/sign', isNext: true });
    expect(await failureOf(fixture.administration.importKey({ ...next, isNext: false }))).toMatchObject({
      message: 'key app/sign exists already',
    });
    expect(
      await failureOf(fixture.administration.importKey({ ...next, algorithms: ['ES384'] })),
    ).toMatchObject({
      reason: 'REQUEST_INVALID',
    });
    expect(await failureOf(fixture.administration.importKey(bound({ isNext: true })))).toMatchObject({
      message: 'there is no such workload key',
    });
    expect(await fixture.administration.importKey(next)).toMatchObject({ version: 2, provenance: 'bound' });
    expect(fixture.catalog.versions('app/sign').map(({ state }) => state)).toEqual([
      'active',
      'pre-activation',
    ]);
    expect(await failureOf(fixture.administration.importKey(next))).toMatchObject({ reason: 'CONFLICT' });
  });

  it('rejects an AES key as the next version, because it could only decrypt', async () => {
    await fixture.create('app/box', 'A256GCM');
    place({ type: 'aes', bytes: 32 }, 'encrypt');
    const next = bound({ key: 'app/box', algorithms: ['A256GCM'], isNext: true });
    expect((await failureOf(fixture.administration.importKey(next))).message).toContain('could only decrypt');
  });

  it('rejects a token object that has no CKA_ID', async () => {
    place({ type: 'ec', curve: 'P-256' }, 'sign', { ckaId: '' });
    const failure = await failureOf(fixture.administration.importKey(bound()));
    expect(failure).toMatchObject({ reason: 'KEY_UNUSABLE' });
  });

  it.each([
    ['HS512', { type: 'hmac', bytes: 32 }, 'mac'],
    ['HS384', { type: 'hmac', bytes: 32 }, 'mac'],
    ['ES256', { type: 'ec', curve: 'P-384' }, 'sign'],
    ['Ed25519', { type: 'ec', curve: 'P-256' }, 'sign'],
  ] as const)('rejects %s for an object of the wrong type or size', async (algorithm, spec, purpose) => {
    place(spec, purpose);
    const failure = await failureOf(fixture.administration.importKey(bound({ algorithms: [algorithm] })));
    expect(failure).toMatchObject({ reason: 'REQUEST_INVALID' });
    expect(failure.message).toContain(`${algorithm} does not fit it`);
  });

  it('accepts a MAC key that is longer than the hash', async () => {
    place({ type: 'hmac', bytes: 64 }, 'mac');
    const version = await fixture.administration.importKey(bound({ algorithms: ['HS256'] }));
    expect(version.spec).toEqual({ type: 'hmac', bytes: 64 });
  });

  it('destroys an unwrapped key that fails its self-test', async () => {
    const blob = Buffer.from('a wrapped key');
    fixture.token.acceptBlob(blob, makeMaterial({ type: 'aes', bytes: 32 }));
    fixture.token.fault = ({ kind }) =>
      kind === 'decrypt' ? { reason: 'CIPHERTEXT_REJECTED', performed: 'unknown' } : undefined;
    const source = { blob, unwrappingKeyId: '01', mechanism: 'aes-kwp', publicKeyPem: '' };
    await failureOf(fixture.administration.importKey(bound({ algorithms: ['A256GCM'], source })));
    expect(fixture.token.objects).toEqual([]);
    expect(fixture.token.count('destroy')).toBe(1);
  });

  it("passes a wrapped EC key's public key to the token, and rejects an invalid one", async () => {
    const blob = Buffer.from('a wrapped key');
    const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
    const source = { blob, unwrappingKeyId: '01', mechanism: 'aes-kwp' };
    for (const publicKeyPem of ['nonsense', privateKey.export({ type: 'pkcs8', format: 'pem' }).toString()]) {
      const failure = await failureOf(
        fixture.administration.importKey(bound({ source: { ...source, publicKeyPem } })),
      );
      expect(failure).toMatchObject({ reason: 'REQUEST_INVALID' });
    }
    const publicKeyPem = publicKey.export({ type: 'spki', format: 'pem' }).toString();
    await failureOf(fixture.administration.importKey(bound({ source: { ...source, publicKeyPem } })));
    expect(fixture.token.imports.map((request) => Buffer.from(request.publicKey ?? []))).toEqual([
      publicKey.export({ type: 'spki', format: 'der' }),
    ]);
  });

  it.for([
    ['RSA-PSS', 'rsa-pss', { modulusLength: 2048 }],
    ['dsa', 'dsa', { modulusLength: 1024 }],
    ['dh', 'dh', { group: 'modp14' }],
    ['brainpoolP256r1', 'ec', { namedCurve: 'brainpoolP256r1' }],
    ['secp224r1', 'ec', { namedCurve: 'P-224' }],
    ['ed448', 'ed448', {}],
    ['x25519', 'x25519', {}],
  ])('names the type of a public key that no algorithm uses: %s', async ([name, type, options]) => {
    const { publicKey } = generateKeyPairSync(type, options);
    const publicKeyPem = publicKey.export({ type: 'spki', format: 'pem' }).toString();
    const wrapped = { blob: Buffer.alloc(40), unwrappingKeyId: '01', mechanism: 'aes-kwp' };
    for (const object of [wrapped, { ckaId: CKA_ID }]) {
      const source = { ...object, publicKeyPem };
      expect(await failureOf(fixture.administration.importKey(bound({ source })))).toMatchObject({
        reason: 'REQUEST_INVALID',
        message: expect.stringContaining(`type ${name}`),
      });
    }
    expect(fixture.token.imports).toEqual([]);
  });

  it.each([3072, 4096])('unwraps an RSA key with the %i bits of its public key', async (modulusBits) => {
    const key = { kty: 'RSA', e: 'AQAB', n: Buffer.alloc(modulusBits / 8, 0xff).toString('base64url') };
    const publicKeyPem = `${createPublicKey({ key, format: 'jwk' }).export({ type: 'spki', format: 'pem' })}`;
    const source = { blob: Buffer.alloc(40), unwrappingKeyId: '01', mechanism: 'aes-kwp', publicKeyPem };
    await failureOf(fixture.administration.importKey(bound({ algorithms: ['RS256'], source })));
    expect(fixture.token.imports.map(({ object }) => object.spec)).toEqual([{ type: 'rsa', modulusBits }]);
  });

  it('leaves an existing object on the token if its import fails', async () => {
    place({ type: 'ec', curve: 'P-384' }, 'sign');
    await failureOf(fixture.administration.importKey(bound()));
    expect(fixture.token.objects).toEqual([CKA_ID]);
  });
});

describe('PKCS#11 attributes of key objects', () => {
  it.each(['modifiable', 'copyable'] as const)(
    'imports an existing token object that is %s, but logs a warning',
    async (flag) => {
      place({ type: 'ec', curve: 'P-256' }, 'sign', { [flag]: true });
      await fixture.administration.importKey(bound());
      expect(fixture.lines.filter(({ level }) => level === 'warn')).toMatchObject([
        { fields: { key: 'app/bound#1', token: 'one' } },
      ]);
    },
  );

  it.each([
    { modifiable: true },
    { copyable: true },
    { extractable: true },
    { sensitive: false },
    { local: false },
    { neverExtractable: false },
    { alwaysSensitive: false },
  ])('does not use a token-generated key whose attributes read back as %o', async (altered) => {
    const version = await fixture.create('app/key', 'ES256', { tokens: ['one'] });
    fixture.token.alter(version.objects[0]!.ckaId, altered);
    fixture.token.login();
    await fixture.keys.settled();
    expect(fixture.keys.bindings(version.id)).toEqual([]);
  });

  it.each([{ modifiable: true }, { copyable: true }])(
    'does not use a replica whose attributes read back as %o',
    async (altered) => {
      const version = await fixture.create('app/key', 'ES256');
      fixture.token.alter(version.objects[0]!.ckaId, altered);
      fixture.token.login();
      await fixture.keys.settled();
      expect(fixture.keys.bindings(version.id).map(({ token }) => token.name)).toEqual(['two']);
    },
  );
});

describe('key creation', () => {
  it('deduplicates a token that is listed twice', async () => {
    const version = await fixture.create('app/key', 'ES256', { tokens: ['one', 'one'] });
    expect(version.objects).toHaveLength(1);
    expect(version.provenance).toBe('created');
    expect(fixture.token.objects).toHaveLength(1);
  });

  it('stores a different self-test ciphertext for each replica of an AES key, and stops using a replica whose key was replaced', async () => {
    const [first, second] = [
      await fixture.create('app/a', 'A256GCM'),
      await fixture.create('app/b', 'A256GCM'),
    ];
    expect(first.objects[0]!.proof[0]).toBe(1);
    const hashes = [first, second].flatMap(({ objects }) =>
      objects.map(({ proof }) => Buffer.from(proof.subarray(1, 33)).toString('hex')),
    );
    expect(new Set(hashes).size).toBe(4);
    fixture.token.replaceKey(first.objects[0]!.ckaId);
    fixture.token.login();
    await fixture.keys.settled();
    expect(fixture.keys.bindings(first.id).map(({ token }) => token.name)).toEqual(['two']);
  });
});

describe('a public key supplied for an existing object', () => {
  const spki = (): Buffer =>
    generateKeyPairSync('ec', { namedCurve: 'P-256' }).publicKey.export({ type: 'spki', format: 'der' });
  const pem = (der: Uint8Array): string =>
    createPublicKey({ key: Buffer.from(der), format: 'der', type: 'spki' }).export({
      type: 'spki',
      format: 'pem',
    }) as string;
  const source = (publicKeyPem: string) => ({ source: { ckaId: CKA_ID, publicKeyPem } });

  it('imports a key with the operator-supplied public key if the token exposes none, and keeps it usable after the next token login', async () => {
    const material = place({ type: 'ec', curve: 'P-256' }, 'sign', { publicKeyFrom: 'given' });
    const own = createPublicKey(material as KeyObject).export({ type: 'spki', format: 'der' });
    expect((await failureOf(fixture.administration.importKey(bound()))).message).toContain('not known');
    const found: object[] = [];
    const version = await fixture.administration.importKey(
      bound({ ...source(pem(own)), onFound: (detail) => found.push(detail) }),
    );
    expect(found).toMatchObject([{ object: { ckaId: CKA_ID, label: 'theirs', publicKeyFrom: 'given' } }]);
    fixture.token.login();
    await fixture.keys.settled();
    expect(fixture.keys.bindings(version.id)).toHaveLength(1);
  });

  it('the import fails if the supplied public key differs from the one on the token, or if the object is a symmetric key', async () => {
    place({ type: 'ec', curve: 'P-256' }, 'sign');
    expect(await failureOf(fixture.administration.importKey(bound(source(pem(spki())))))).toMatchObject({
      reason: 'KEY_UNUSABLE',
      performed: 'no',
      message: expect.stringContaining('the public key object beside it has a different one'),
    });
    const secret = bound({ ...source(pem(spki())), algorithms: ['A256GCM'] });
    expect(await failureOf(fixture.administration.importKey(secret))).toMatchObject({
      reason: 'REQUEST_INVALID',
      message: expect.stringContaining('A256GCM keys have none'),
    });
    expect(fixture.token.boundRefs).toBe(0);
  });
});

describe("importing a token object that permits more operations than the key's purpose needs", () => {
  const WIDE = { usages: ['sign', 'verify', 'decrypt', 'wrap'], modifiable: true };

  it.each(['ES256', 'HS256'] as const)(
    'rejects an %s object before using it, and suggests --narrow or --as-is',
    async (algorithm) => {
      if (algorithm === 'ES256') place({ type: 'ec', curve: 'P-256' }, 'sign', WIDE);
      else place({ type: 'hmac', bytes: 32 }, 'mac', WIDE);
      const refused = await failureOf(fixture.administration.importKey(bound({ algorithms: [algorithm] })));
      expect(refused).toMatchObject({ reason: 'KEY_UNUSABLE', performed: 'no' });
      expect(refused.message).toBe(
        'one: it may also decrypt, wrap: a key has one purpose; `lastmile keys import --narrow` removes that permanently; `lastmile keys import --as-is` imports it unchanged',
      );
      expect(fixture.token.count('sign')).toBe(0);
    },
  );

  it('`--narrow` removes the extra usages and reports them, even if the import then fails', async () => {
    place({ type: 'ec', curve: 'P-256' }, 'sign', WIDE);
    vi.spyOn(fixture.token, 'sign').mockResolvedValueOnce(Buffer.alloc(64, 1));
    const told: object[] = [];
    const asked = bound({ narrow: true, onFound: (detail) => told.push(detail) });
    expect(await failureOf(fixture.administration.importKey(asked))).toMatchObject({
      reason: 'KEY_UNUSABLE',
    });
    expect(told[0]).toEqual({ narrowed: ['decrypt', 'wrap'] });
    await fixture.administration.importKey(bound());
  });

  it.each([
    ['already belongs to a key', 'app/mine', 'that object already belongs to app/mine#1'],
    ['lacks the requested usage', 'app/bound', 'cannot sign'],
  ])('`--narrow` removes no usages from an object that %s', async (_which, owner, why) => {
    place({ type: 'rsa', modulusBits: 2048 }, 'encrypt', { ...WIDE, usages: ['encrypt', 'decrypt', 'wrap'] });
    if (owner === 'app/mine') {
      fixture.token.alter(CKA_ID, { usages: ['encrypt', 'decrypt'] });
      await fixture.administration.importKey(bound({ key: owner, algorithms: ['RSA-OAEP-256'] }));
    }
    const told: object[] = [];
    const asked = bound({ algorithms: ['PS256'], narrow: true, onFound: (detail) => told.push(detail) });
    expect((await failureOf(fixture.administration.importKey(asked))).message).toContain(why);
    expect(told).toEqual([]);
  });

  it("suggests the vendor's tools instead of --narrow for an unmodifiable object", async () => {
    place({ type: 'ec', curve: 'P-256' }, 'sign', { ...WIDE, modifiable: false });
    const refused = await failureOf(fixture.administration.importKey(bound()));
    expect(refused.message).toMatch(
      /cannot be modified: use the vendor's tools to make a copy .*lastmile keys create/,
    );
    expect(refused.message).not.toContain('--narrow');
  });
});

describe('an object restricted to certain algorithms', () => {
  it('rejects an import for other algorithms, and refuses to sign a digest if the token must hash the message itself', async () => {
    place({ type: 'rsa', modulusBits: 2048 }, 'sign', { permitted: { RS256: 'message', PS256: 'digest' } });
    expect(
      (await failureOf(fixture.administration.importKey(bound({ algorithms: ['RS512'] })))).message,
    ).toMatch(/permits RS256, PS256 alone.*not RS512/);
    await fixture.administration.importKey(bound({ algorithms: ['RS256', 'PS256'] }));
    const ask = (algorithm: string, content: Content) =>
      fixture.keyUse.signing.sign(callerOf(), callFor(), {
        key: 'app/bound',
        version: 0,
        algorithm,
        content,
        der: false,
      });
    const bytes = Buffer.from('what is signed');
    const digest: Content = { kind: 'digest', bytes: createHash('sha256').update(bytes).digest() };
    await ask('RS256', { kind: 'message', bytes });
    await ask('PS256', digest);
    expect(await failureOf(ask('RS256', digest))).toMatchObject({
      reason: 'REQUEST_INVALID',
      performed: 'no',
      message: expect.stringContaining('send the message'),
    });
  });
});
