import { generateKeyPairSync } from 'node:crypto';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import type { NewObject, ObjectAttributes } from '../../hsm-adapters/adapter.ts';
import { isRecorded, recordedExcess } from '../../hsm-adapters/usages.ts';
import { KeysCluster } from '../../test/fakes/cluster/keys-cluster.ts';
import { once } from '../../test/fakes/cluster/memory-cluster.ts';
import { callerOf, callFor, failureOf, KeyUseFixture } from '../../test/fakes/key-use/key-use-fixture.ts';
import { catalogEntryOf } from './key-catalog.ts';
import type { ImportKeyOptions } from './new-key-request.ts';

const CKA_ID = 'ab'.repeat(16);
const EC = { ckaId: CKA_ID, label: 'theirs', spec: { type: 'ec', curve: 'P-256' }, purpose: 'sign' } as const;
const RSA = { ...EC, spec: { type: 'rsa', modulusBits: 2048 } } as const;
const WIDE = { usages: ['sign', 'verify', 'encrypt', 'decrypt', 'unwrap'], modifiable: true };
const EXTRA = ['encrypt', 'decrypt', 'unwrap'];
const REQUEST: ImportKeyOptions = {
  key: 'app/old',
  purpose: '',
  algorithms: ['ES256'],
  token: 'one',
  verify: '',
  source: { ckaId: CKA_ID },
};
const WRAPPED = { blob: Buffer.alloc(40), mechanism: 'aes-kwp', publicKeyPem: '', unwrappingKeyId: '01' };

let fixture: KeyUseFixture;
beforeEach(() => {
  fixture = new KeyUseFixture();
});
afterEach(() => fixture.close());

const place = (more: Partial<ObjectAttributes> = {}, object: NewObject = EC) =>
  fixture.token.place(object, { ...WIDE, ...more });

describe('importing an existing HSM key with --as-is', () => {
  const adopt = (more: Partial<ImportKeyOptions> = {}) =>
    fixture.administration.importKey({ ...REQUEST, asIs: true, ...more });

  it("leaves the object's extra usage attributes unchanged, but lets callers use the key for one purpose only", async () => {
    place({}, RSA);
    expect(await adopt({ algorithms: ['RS256'] })).toMatchObject({ purpose: 'sign', extraUsages: EXTRA });
    expect(fixture.token.count('narrow')).toBe(0);
    const encrypting = fixture.keyUse.encryption.encrypt(callerOf(), callFor(), {
      key: 'app/old',
      version: 0,
      plaintext: Buffer.of(1),
      associatedData: Buffer.of(),
    });
    expect((await failureOf(encrypting)).message).toContain('sign');
    const source = { ...WRAPPED, unwrappingKeyId: CKA_ID.toUpperCase() };
    const unwrapping = adopt({ key: 'app/new', algorithms: ['HS256'], asIs: false, source });
    expect((await failureOf(unwrapping)).message).toContain('app/old#1, whose only purpose is sign');
  });

  it.each<[string, Partial<ObjectAttributes>, Partial<ImportKeyOptions>, NewObject?]>([
    ['CKA_EXTRACTABLE is true', { extractable: true }, {}],
    ['CKA_SENSITIVE is false', { sensitive: false }, {}],
    ['it may not sign', { usages: ['derive'] }, {}],
    ['cannot be combined', {}, { narrow: true }],
    ['cannot be combined', {}, { source: WRAPPED }],
    [
      'must only sign',
      {},
      { key: 'lastmile/log', algorithms: ['Ed25519'] },
      { ...EC, spec: { type: 'ed25519' } },
    ],
    ['could decrypt the keys that were wrapped', {}, { algorithms: ['RSA-OAEP-256'] }, RSA],
  ])(
    'rejects an unsafe key or conflicting options with the error: %s',
    async (why, attributes, options, object = EC) => {
      place(attributes, object);
      const { message } = await failureOf(adopt(options));
      expect(message).toContain(why);
      expect(message).not.toContain('--as-is');
      expect(fixture.catalog.all()).toEqual([]);
      expect(fixture.token.count('narrow')).toBe(0);
    },
  );

  it("the key's self-test still passes if the object loses a usage attribute, but fails if it gains one", async () => {
    place();
    const version = await adopt();
    const passes = (usages: readonly string[]) => {
      fixture.token.alter(CKA_ID, { usages });
      return fixture.keys.selfTestNow(version, version.objects[0]!);
    };
    expect(await passes(['sign', 'verify'])).toBe(true);
    expect(await passes([...WIDE.usages, 'derive'])).toBe(false);
  });

  it("the next key version does not inherit the imported object's extra usages", async () => {
    place();
    await adopt();
    const next = await fixture.administration.prepareNext('app/old', []);
    expect(next).not.toHaveProperty('extraUsages');
    expect(catalogEntryOf(next)).not.toContain('extraUsages');
  });

  it('replicates the key and its extra usages to another broker', async () => {
    await using cluster = new KeysCluster();
    const [a, b] = await cluster.two();
    cluster.token.place(EC, WIDE);
    const version = await a.administration.importKey({ ...REQUEST, asIs: true });
    await once(b, () => b.keys.bindings(version.id).length === 1);
    const replicated = b.catalog.find('app/old', 1)!;
    expect(replicated.extraUsages).toEqual(EXTRA);
    expect(catalogEntryOf(replicated)).toBe(catalogEntryOf(version));
  });
});

describe('a dry run of `keys import --narrow`', () => {
  it('lists the usages and attributes that would be disabled, without changing or importing the key', async () => {
    place({ extractable: true });
    expect(await fixture.administration.previewNarrowing(REQUEST)).toEqual([...EXTRA, 'CKA_EXTRACTABLE']);
    expect(fixture.token.count('narrow')).toBe(0);
    expect(fixture.catalog.all()).toEqual([]);
  });

  it.each<[string, Partial<ObjectAttributes>, Partial<ImportKeyOptions>]>([
    ['cannot be modified', { modifiable: false }, {}],
    ['does not fit it', {}, { algorithms: ['ES384'] }],
    ['CKA_ALWAYS_AUTHENTICATE', { alwaysAuthenticate: true }, {}],
    ['no such key', {}, { source: { label: 'other' } }],
  ])('reports the error that the real import would give: %s', async (why, attributes, options) => {
    place(attributes);
    const failure = await failureOf(fixture.administration.previewNarrowing({ ...REQUEST, ...options }));
    expect(failure.message).toContain(why);
  });
});

describe('`keys import --narrow` of an unsuitable key', () => {
  const publicKeyPem = generateKeyPairSync('ec', { namedCurve: 'P-256' })
    .publicKey.export({ type: 'spki', format: 'pem' })
    .toString();

  it.each<[string, Partial<ObjectAttributes>, Partial<ImportKeyOptions>]>([
    ['does not fit it', {}, { algorithms: ['ES384'] }],
    ['CKA_ALWAYS_AUTHENTICATE', { alwaysAuthenticate: true }, {}],
    ['CKA_MODIFIABLE is true', {}, { key: 'lastmile/log' }],
    ['public key does not match', {}, { source: { ckaId: CKA_ID, publicKeyPem } }],
  ])(
    "fails before restricting the object's attributes, with the error: %s",
    async (why, attributes, options) => {
      place(attributes);
      const failure = await failureOf(
        fixture.administration.importKey({ ...REQUEST, narrow: true, ...options }),
      );
      expect([failure.message, fixture.token.count('narrow')]).toEqual([expect.stringContaining(why), 0]);
    },
  );
});

describe('flags that give no power', () => {
  const SIGNER = {
    usages: ['sign', 'verify', 'derive', 'sign-recover'],
    publicUsages: ['verify', 'derive'],
    modifiable: false,
  };
  const DECRYPTER = {
    usages: ['verify', 'encrypt', 'decrypt', 'wrap'],
    publicUsages: ['verify', 'encrypt', 'wrap'],
  };
  const OAEP = { algorithms: ['RSA-OAEP-256'] };
  const AES = { ...EC, spec: { type: 'aes', bytes: 32 }, purpose: 'encrypt' } as const;
  const bring = (more: Partial<ImportKeyOptions>) =>
    fixture.administration.importKey({ ...REQUEST, ...more });
  type Case = [string, Partial<ObjectAttributes>, Partial<ImportKeyOptions>, NewObject];

  it.each<Case>([
    ['a signing key', SIGNER, {}, EC],
    [
      "the audit log's key",
      { ...SIGNER, local: true, alwaysSensitive: true, neverExtractable: true },
      { key: 'lastmile/log', asIs: true },
      EC,
    ],
    ['a decryption key', DECRYPTER, OAEP, { ...RSA, purpose: 'encrypt' }],
    ['a decryption key as is', DECRYPTER, { ...OAEP, asIs: true }, { ...RSA, purpose: 'encrypt' }],
    ['a decryption key without public flags', { usages: ['decrypt'] }, OAEP, { ...RSA, purpose: 'encrypt' }],
  ])('imports %s', async (_, attributes, options, object) => {
    place(attributes, object);
    const { spec, extraUsages = [], purpose } = await bring(options);
    expect(recordedExcess(spec, extraUsages, purpose)).toEqual([]);
  });

  it.each<Case>([
    ['may also derive:', { ...SIGNER, publicUsages: ['verify'] }, {}, EC],
    ['may also sign-recover:', { usages: ['decrypt', 'sign-recover'] }, OAEP, RSA],
    ['may also wrap:', { usages: ['encrypt', 'decrypt', 'wrap'] }, { algorithms: ['A256GCM'] }, AES],
    ['may not encrypt', { usages: ['decrypt'] }, { algorithms: ['A256GCM'] }, AES],
  ])('still refuses a private or secret object that %s', async (why, attributes, options, object) => {
    place(attributes, object);
    expect((await failureOf(bring(options))).message).toContain(why);
  });

  it('does not record them, and does not allow them on the private object', async () => {
    place(SIGNER);
    const version = await bring({ asIs: true });
    expect(version).not.toHaveProperty('extraUsages');
    fixture.token.alter(CKA_ID, { ...SIGNER, publicUsages: ['verify'] });
    expect(await fixture.keys.selfTestNow(version, version.objects[0]!)).toBe(false);
  });

  it('reads a stored list that has them, without allowing them on the private object', () => {
    const stored = ['derive', 'sign-recover', 'encrypt', 'unwrap', 'public-derive'];
    expect(recordedExcess(EC.spec, stored, 'sign')).toEqual(['unwrap']);
    expect([isRecorded('derive', stored), isRecorded('unwrap', stored)]).toEqual([false, true]);
  });
});
