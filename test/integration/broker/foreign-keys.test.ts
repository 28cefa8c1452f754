import { createHash, createHmac, createPublicKey, randomBytes, verify } from 'node:crypto';
import { appendFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { LastmileClient } from '../../../broker/client/client.ts';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { CKK, CKM } from '../../../hsm-adapters/pkcs11/cryptoki/constants.ts';
import { CertificateFixture, issue, SELF } from '../../fakes/certificates/certificate-fixture.ts';
import { type RunningInstance, runLastmile, startInstance } from '../../fakes/instance/instance.ts';
import { entries, operator, refusal, status, workload } from '../../fakes/instance/instance-clients.ts';
import { placeForeign } from '../../fakes/instance/instance-tokens.ts';

/** Imports token objects created by third-party tools, in forms found in practice. */

let instance: RunningInstance;
let admin: ControlClient;
let client: LastmileClient;

beforeAll(async () => {
  instance = await startInstance({
    prepare: (directory) =>
      appendFile(
        join(directory, 'policy.yaml'),
        `
  - id: legacy-keys
    workloads: [spiffe://example.org/ns/payments/sa/api]
    keys: [legacy/**]
    operations: [sign, verify, mac, verify-mac]
`,
      ),
  });
  admin = await operator(instance);
  client = await workload(instance, 'payments');
});

afterAll(async () => {
  await client?.close();
  await admin?.close();
  await instance?.stop();
});

const message = Buffer.from('what is signed');
const newId = (): string => randomBytes(8).toString('hex');
const place = (object: Parameters<typeof placeForeign>[1]) =>
  placeForeign({ directory: instance.directory, token: 'a' }, object);
const pemOf = (spki: Buffer): string =>
  createPublicKey({ key: spki, format: 'der', type: 'spki' }).export({
    type: 'spki',
    format: 'pem',
  }) as string;

interface Import {
  readonly key: string;
  readonly ckaId: string;
  readonly algorithms?: readonly string[];
  readonly publicKeyPem?: string;
  readonly narrow?: boolean;
}

const bring = ({ key, ckaId, algorithms = ['ES256'], ...more }: Import) =>
  admin.admin('ImportKey', { key, algorithms: [...algorithms], token: 'a', source: 'ckaId', ckaId, ...more });

/** The outcome of the last import, from the audit log. */
async function lastImport(): Promise<Readonly<Record<string, unknown>>> {
  const [ended] = await entries(admin, { operation: 'Admin.ImportKey', limit: 1 });
  return { performed: ended!.performed, ...(ended!.detail as object) };
}

async function signsWith(key: string, spki: Buffer): Promise<void> {
  const { signature } = await client.sign({ key, algorithm: 'ES256', message });
  const publicKey = createPublicKey({ key: spki, format: 'der', type: 'spki' });
  expect(verify('sha256', message, { key: publicKey, dsaEncoding: 'ieee-p1363' }, signature)).toBe(true);
}

describe('a private key without a public key object', () => {
  it('imports with a supplied public key', async () => {
    const ckaId = newId();
    const spki = await place({ make: 'pair', type: 'ec', ckaId, narrow: true, dropPublic: true });
    const none = await refusal(bring({ key: 'legacy/given', ckaId }));
    expect(none).toMatchObject({ reason: 'KEY_UNUSABLE', performed: 'no' });
    expect(none.message).toContain('no public key object and no certificate with the same CKA_ID');
    await bring({ key: 'legacy/given', ckaId, publicKeyPem: pemOf(spki) });
    expect(await lastImport()).toMatchObject({
      performed: 'yes',
      object: { ckaId, label: `foreign-${ckaId}`, publicKeyFrom: 'given', type: 'ec' },
    });
    await signsWith('legacy/given', spki);
  });

  it('rejects a supplied public key that does not match', async () => {
    const ckaId = newId();
    await place({ make: 'pair', type: 'ec', ckaId, narrow: true, dropPublic: true });
    const other = await place({ make: 'pair', type: 'ec', ckaId: newId(), narrow: true });
    const refused = await refusal(bring({ key: 'legacy/other', ckaId, publicKeyPem: pemOf(other) }));
    expect(refused).toMatchObject({ reason: 'KEY_UNUSABLE' });
    expect(refused.message).toContain('does not verify');
    const { keys } = await admin.admin('ListKeyVersions', {});
    expect(keys.map(({ key }) => key)).not.toContain('legacy/other');
  });

  it('reads the public key from a certificate with the same CKA_ID', async () => {
    const ckaId = newId();
    const spki = await place({ make: 'pair', type: 'ec', ckaId, narrow: true, dropPublic: true });
    const fixture = await CertificateFixture.make();
    const certificate = await issue(
      fixture.root,
      { ...fixture.web(), possession: 'none' },
      {
        ...SELF,
        spki,
        subject: [{ type: 'CN', value: 'Legacy key' }],
      },
    );
    fixture.close();
    await place({ make: 'certificate', ckaId, der: certificate.raw.toString('base64') });
    await bring({ key: 'legacy/certified', ckaId });
    expect(await lastImport()).toMatchObject({ object: { publicKeyFrom: 'certificate' } });
    await signsWith('legacy/certified', spki);
  });

  it('requires an explicit public key if several share its CKA_ID', async () => {
    const ckaId = newId();
    const spki = await place({ make: 'pair', type: 'ec', ckaId, narrow: true });
    await place({ make: 'stale-public', ckaId });
    expect((await refusal(bring({ key: 'legacy/chosen', ckaId }))).message).toContain(
      'specify the correct public key',
    );
    await bring({ key: 'legacy/chosen', ckaId, publicKeyPem: pemOf(spki), narrow: true });
    await signsWith('legacy/chosen', spki);
  });

  it('rejects a public key supplied for an HMAC key, and a modulus size supplied for an EC key', async () => {
    const ckaId = newId();
    const spki = await place({ make: 'pair', type: 'ec', ckaId, narrow: true });
    const secret = { key: 'legacy/mac', ckaId, algorithms: ['HS256'], publicKeyPem: pemOf(spki) };
    expect((await refusal(bring(secret))).message).toContain('HS256 keys have none');
    const created = admin.admin('CreateKey', { key: 'legacy/ec', algorithms: ['ES256'], modulusBits: 3072 });
    expect((await refusal(created)).message).toContain('modulus_bits applies only to RSA keys');
  });
});

describe('a key with overly permissive attributes', () => {
  it('imports the key only if --narrow removes its extra PKCS#11 usages, and audits the removed usages', async () => {
    const ckaId = newId();
    const spki = await place({ make: 'pair', type: 'ec', ckaId });
    const refused = await refusal(bring({ key: 'legacy/wide', ckaId }));
    expect(refused).toMatchObject({ reason: 'KEY_UNUSABLE', performed: 'no' });
    expect(refused.message).toMatch(
      /it may also decrypt, unwrap:.*`lastmile keys import --narrow` removes that/,
    );
    expect(await lastImport()).toMatchObject({ performed: 'no', object: { ckaId } });
    const shown = await runLastmile([
      ...['keys', 'import', 'legacy/wide', '--purpose', 'sign', '--algorithm', 'ES256', '--token', 'a'],
      ...['--cka-id', ckaId, '--narrow', '--instance', instance.directory],
    ]);
    expect(shown).toContain('legacy/wide');
    const { narrowed } = (await lastImport()) as { narrowed: readonly string[] };
    expect(narrowed).toEqual(
      expect.arrayContaining(['decrypt', 'unwrap', 'encrypt', 'wrap', 'sign-recover']),
    );
    await signsWith('legacy/wide', spki);
  });

  it('a rejected `keys import` suggests --narrow, and does not claim that the key was used or imported', async () => {
    const ckaId = newId();
    await place({ make: 'pair', type: 'ec', ckaId });
    const failed = runLastmile([
      ...['keys', 'import', 'legacy/said', '--purpose', 'sign', '--algorithm', 'ES256', '--token', 'a'],
      ...['--cka-id', ckaId, '--instance', instance.directory],
    ]).catch((error: Error) => error.message);
    const text = await failed;
    expect(text).toContain('--narrow');
    expect(text).not.toContain('the key was used');
    expect(text).not.toContain('keys show');
  });

  it('`keys import --narrow` makes the key sensitive and non-extractable', async () => {
    const ckaId = newId();
    await place({ make: 'pair', type: 'ec', ckaId, narrow: true, notSensitive: true });
    expect((await refusal(bring({ key: 'legacy/open', ckaId }))).message).toContain('--narrow');
    await bring({ key: 'legacy/open', ckaId, narrow: true });
    expect(await lastImport()).toMatchObject({ narrowed: ['CKA_SENSITIVE', 'CKA_EXTRACTABLE'] });
  });

  it('cannot be imported if its attributes are not modifiable, and the error suggests copying or replacing the key', async () => {
    const ckaId = newId();
    await place({ make: 'pair', type: 'ec', ckaId, notModifiable: true });
    for (const narrow of [false, true]) {
      const refused = await refusal(bring({ key: 'legacy/fixed', ckaId, narrow }));
      expect(refused).toMatchObject({ reason: 'KEY_UNUSABLE', performed: 'no' });
      expect(refused.message).toMatch(/cannot be modified.*make a copy.*lastmile keys create/);
    }
  });
});

describe('a key with CKA_ALLOWED_MECHANISMS', () => {
  it('signs messages with a permitted mechanism, and rejects digests that need another', async () => {
    const ckaId = newId();
    const allowed = [CKM.SHA256_RSA_PKCS, CKM.RSA_PKCS_PSS];
    const spki = await place({ make: 'pair', type: 'rsa', ckaId, narrow: true, allowed });
    await bring({ key: 'legacy/rsa', ckaId, algorithms: ['RS256', 'PS256'] });
    const key = createPublicKey({ key: spki, format: 'der', type: 'spki' });
    const rs = await client.sign({ key: 'legacy/rsa', algorithm: 'RS256', message });
    expect(verify('sha256', message, key, rs.signature)).toBe(true);
    for (const data of [{ message }, { digest: createHash('sha256').update(message).digest() }]) {
      const { signature } = await client.sign({ key: 'legacy/rsa', algorithm: 'PS256', ...data });
      const answer = await client.verify({ key: 'legacy/rsa', algorithm: 'PS256', message, signature });
      expect(answer.valid).toBe(true);
    }
    const digest = createHash('sha256').update(message).digest();
    const refused = await refusal(client.sign({ key: 'legacy/rsa', algorithm: 'RS256', digest }));
    expect(refused).toMatchObject({ reason: 'REQUEST_INVALID', performed: 'no' });
    expect(refused.message).toContain('send the message');
  });

  it('rejects an import for a forbidden algorithm, and names the permitted one', async () => {
    const ckaId = newId();
    await place({ make: 'pair', type: 'rsa', ckaId, narrow: true, allowed: [CKM.SHA384_RSA_PKCS] });
    const refused = await refusal(bring({ key: 'legacy/narrow', ckaId, algorithms: ['RS256'] }));
    expect(refused).toMatchObject({ reason: 'KEY_UNUSABLE', performed: 'no' });
    expect(refused.message).toMatch(/permits RS384 alone.*not RS256/);
    expect(refused.message).not.toContain('CKR_');
  });

  it('imports and signs with an EC key that permits only CKM_ECDSA', async () => {
    const ckaId = newId();
    const spki = await place({ make: 'pair', type: 'ec', ckaId, narrow: true, allowed: [CKM.ECDSA] });
    await bring({ key: 'legacy/ecdsa', ckaId });
    await signsWith('legacy/ecdsa', spki);
  });
});

describe('an HMAC key with a hash-specific PKCS#11 key type', () => {
  it.each([
    ['HS256', CKK.SHA256_HMAC, 32],
    ['HS512', CKK.SHA512_HMAC, 64],
  ] as const)('imports the key for %s and computes the correct MAC', async (algorithm, keyType, bytes) => {
    const ckaId = newId();
    await place({ make: 'hmac', keyType, ckaId, bytes, narrow: true });
    const key = `legacy/${algorithm.toLowerCase()}`;
    await bring({ key, ckaId, algorithms: [algorithm] });
    const { mac } = await client.mac({ key, algorithm, message });
    const expected = createHmac(`sha${bytes * 8}`, Buffer.alloc(bytes, 7))
      .update(message)
      .digest();
    expect(Buffer.from(mac)).toEqual(expected);
  });

  it('rejects a mismatched hash, and names an unsupported key type', async () => {
    const ckaId = newId();
    await place({ make: 'hmac', keyType: CKK.SHA512_HMAC, ckaId, bytes: 64, narrow: true });
    expect((await refusal(bring({ key: 'legacy/wrong', ckaId, algorithms: ['HS256'] }))).message).toMatch(
      /permits HS512 alone.*not HS256/,
    );
    const other = newId();
    await place({ make: 'hmac', keyType: 0x28, ckaId: other, bytes: 32, narrow: true });
    expect(
      (await refusal(bring({ key: 'legacy/sha1', ckaId: other, algorithms: ['HS256'] }))).message,
    ).toContain('CKK_SHA_1_HMAC');
  });

  it('explains that the CKA_ID belongs to a secret key when imported for signing', async () => {
    const ckaId = newId();
    await place({ make: 'hmac', keyType: CKK.SHA256_HMAC, ckaId, bytes: 32, narrow: true });
    expect((await refusal(bring({ key: 'legacy/signs', ckaId }))).message).toContain(
      `no private key with CKA_ID ${ckaId}, but a secret key: it is for another purpose`,
    );
  });
});

describe('weak keys and empty messages', () => {
  it('refuses to import an RSA key with exponent 3', async () => {
    const ckaId = newId();
    await place({ make: 'pair', type: 'rsa', ckaId, narrow: true, exponent: '03' });
    const refused = await refusal(bring({ key: 'legacy/e3', ckaId, algorithms: ['RS256'] }));
    expect(refused).toMatchObject({ reason: 'KEY_UNUSABLE', performed: 'no' });
    expect(refused.message).toContain('public exponent 3; it must be odd and 65537 or more');
  });

  it('signs and verifies an empty message with Ed25519, ES256, PS256 and HS256', async () => {
    const empty = Buffer.alloc(0);
    const made = [
      ['legacy/ed', 'Ed25519'],
      ['legacy/es', 'ES256'],
      ['legacy/ps', 'PS256'],
      ['legacy/hs', 'HS256'],
    ] as const;
    for (const [key, algorithm] of made) {
      await admin.admin('CreateKey', { key, algorithms: [algorithm], tokens: ['a'] });
      if (algorithm === 'HS256') {
        const { mac } = await client.mac({ key, algorithm, message: empty });
        expect(await client.verifyMac({ key, algorithm, message: empty, mac })).toMatchObject({
          valid: true,
        });
        continue;
      }
      const { signature } = await client.sign({ key, algorithm, message: empty });
      expect(await client.verify({ key, algorithm, message: empty, signature })).toMatchObject({
        valid: true,
      });
    }
    expect((await status(admin)).tokens.map(({ state }) => state)).toEqual(['ready', 'ready']);
  });
});
