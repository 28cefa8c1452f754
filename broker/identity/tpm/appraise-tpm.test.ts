import { randomBytes, X509Certificate } from 'node:crypto';
import { expect, test } from 'vitest';
import { createTpmCa, tpmSource } from '../../../test/fakes/identity/ek-certificate.ts';
import { AK_ATTRIBUTES, createSoftTpm } from '../../../test/fakes/identity/soft-tpm.ts';
import { appraiseTpm, makeActivation } from './appraise-tpm.ts';

const ca = await createTpmCa();
const source = tpmSource(ca);
const [tpm, other] = [await createSoftTpm(ca), await createSoftTpm(ca)];
const [seed, binding] = [randomBytes(32), randomBytes(32)];
const activation = (keys: Buffer) => makeActivation(keys, seed, source, Date.now());
const attest = (edit = {}, pcrs = [0, 7], from = tpm) =>
  JSON.parse(String(from.evidence({ ...activation(from.keys), pcrs }, binding, edit)));
const appraise = (json: unknown) =>
  appraiseTpm({ content: Buffer.from(JSON.stringify(json)), binding, now: Date.now() }, seed, source);
const invalid = (text: string) =>
  expect.objectContaining({ reason: 'EVIDENCE_INVALID', message: expect.stringContaining(text) });
const good = attest();
const [pcr0, pcr7] = [tpm.pcrs[0]!, tpm.pcrs[7]!];

test('returns the EK and only the configured PCRs as claims', () => {
  expect(appraise(attest({}, [0, 4, 7, 16]))).toEqual({ sub: tpm.ek, claims: { ek: tpm.ek, pcr0, pcr7 } });
});

test.each([
  ['AK-signed data that the TPM did not generate', attest({ magic: '00544347' }), 'magic'],
  ['another attestation type', attest({ type: '8017' }), 'not a quote'],
  ['the SHA-1 bank', attest({ banks: '000000010004' }), 'SHA-256 bank'],
  [
    'a quote with two PCR selections',
    attest({ banks: '00000002000b03800000000b' }),
    'exactly one PCR selection',
  ],
  ['bytes after the quote', attest({ tail: '00' }), 'trailing bytes'],
  ['a quote without a required PCR', { ...attest({}, [0]), pcrs: good.pcrs }, 'does not cover PCR 7'],
  ['the value of another PCR', { ...attest({}, [0, 16]), pcrs: { 0: pcr0, 7: tpm.pcrs[16] } }, 'PCR 16'],
  ['swapped PCRs', { ...good, pcrs: { 0: pcr7, 7: pcr0 } }, 'do not match the digest'],
  ['bytes moved between PCRs', { ...good, pcrs: { 0: pcr0 + pcr7.slice(0, 2), 7: pcr7.slice(2) } }, 'PCR 0'],
  [
    'the signature of another AK',
    { ...good, signature: attest({}, [0, 7], other).signature },
    'does not verify',
  ],
  [
    'the EK of another TPM',
    { ...attest({}, [0, 7], other), ekCertificates: good.ekCertificates },
    'activation',
  ],
  [
    'another AK with a valid secret',
    { ...attest({}, [0, 7], other), ekCertificates: good.ekCertificates, secret: good.secret },
    'activation',
  ],
  ['an empty secret', { ...good, secret: '' }, 'activation'],
  ['a field that is not base64', { ...good, quote: `${good.quote}!` }, '`quote`'],
  ['oversized evidence', { ...good, more: 'x'.repeat(40_000) }, 'larger than'],
  ['evidence that is a JSON array', [], 'not a JSON object'],
])('TPM attestation fails with an explanation when given %s', (_, json, message) => {
  expect(() => appraise(json)).toThrow(invalid(message));
});

test.each([
  ['fixedTPM', 1],
  ['fixedParent', 4],
  ['sensitiveDataOrigin', 5],
  ['restricted', 16],
  ['decryption', 17],
  ['sign', 18],
])('rejects a TPM attestation key whose %s attribute has the wrong value', async (name, bit) => {
  const { keys } = await createSoftTpm(ca, { attributes: AK_ATTRIBUTES ^ (1 << bit) });
  expect(() => activation(keys)).toThrow(invalid(name));
});

test.each([
  [{ extendedKeyUsage: ['1.3.6.1.5.5.7.3.2'] }, 'tcg-kp-EKCertificate'],
  [{ keyUsage: 1 }, 'keyEncipherment'],
  [{ publicKey: undefined, key: 'Ed25519' as const }, 'the EK is not'],
])('rejects a certificate that is not for an EK: %j', async (certificate, message) => {
  const { keys } = await createSoftTpm(ca, { certificate });
  expect(() => activation(keys)).toThrow(invalid(message));
});

test('rejects duplicate JSON members', () => {
  expect(() => activation(Buffer.from(`{"akPublic":"",${tpm.keys.subarray(1)}`))).toThrow(
    invalid('duplicate'),
  );
});

test('accepts a TPM endorsement key without a certificate only if the configuration lists the key and makes certificates optional', () => {
  const { publicKey } = new X509Certificate(Buffer.from(good.ekCertificates[0], 'base64'));
  const ekPublic = publicKey.export({ type: 'spki', format: 'der' }).toString('base64');
  const run = (settings, more = {}) => {
    const content = Buffer.from(JSON.stringify({ ...good, ekPublic, ...more, ekCertificates: undefined }));
    return appraiseTpm({ content, binding, now: Date.now() }, seed, {
      ...source,
      ekCertificate: 'optional',
      ...settings,
    });
  };
  const eks = [tpm.ek];
  for (const pin of [{ eks }, { require: { ek: eks } }]) expect(run(pin).sub).toBe(tpm.ek);
  for (const pin of [{}, { eks: [] }, { eks: [other.ek] }, { eks, require: { ek: [other.ek] } }])
    expect(() => run(pin)).toThrow(`${tpm.ek} is not listed`);
  for (const ekCertificate of [undefined, 'allow-expired'])
    expect(() => run({ eks, ekCertificate })).toThrow('has no certificate');
  expect(() => run({ eks }, attest({}, [0, 7], other))).toThrow(invalid('activation'));
  expect(() => run({ eks }, { ekPublic: 'AAAA' })).toThrow(invalid('malformed'));
});

test('accepts an expired EK certificate only by an explicit setting', async () => {
  const { keys, ek } = await createSoftTpm(ca, { certificate: { notAfter: new Date(Date.now() - 1000) } });
  const under = (settings) => () => makeActivation(keys, seed, { ...source, ...settings }, Date.now());
  expect(under({ eks: [ek] })).toThrow('has expired');
  expect(under({ ekCertificate: 'optional', eks: [ek] })).not.toThrow();
  expect(under({ ekCertificate: 'allow-expired' })).not.toThrow();
  expect(under({ ekCertificate: 'allow-expired', roots: [] })).toThrow('no valid chain');
});
