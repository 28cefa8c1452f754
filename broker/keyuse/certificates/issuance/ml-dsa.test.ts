/** Tests ML-DSA subject keys, in CSRs and on their own. */

import { generateKeyPairSync, type KeyPairKeyObjectResult, sign } from 'node:crypto';
import { afterAll, describe, expect, it } from 'vitest';
import {
  byCsr,
  CertificateFixture,
  input,
  issue,
  NONE,
  NOW,
  SELF,
  spkiOf,
} from '../../../../test/fakes/certificates/certificate-fixture.ts';
import { publicKeyOf } from '../../../cli/commands/ca/authority/own-ca.ts';
import { parseCertificate } from '../../../identity/x509/certificate.ts';
import { encoded, integer, sequence, tagged } from './der.ts';
import { profileViolations } from './relint.ts';
import { type Applicant, certificateRequest } from './sign-certificate.ts';
import { nameOf } from './tbs-certificate.ts';

const fixture = await CertificateFixture.make();
afterAll(() => fixture.close());

const unchanged = fixture.web({ possession: 'none' });
const profile = { ...unchanged, mlDsaSubjects: true };
const subject = [{ type: 'CN', value: 'a service' }] as const;
/** The last arcs of the OIDs under NIST's `sigAlgs`. */
const ARCS = { 'ml-dsa-44': 17, 'ml-dsa-65': 18, 'ml-dsa-87': 19, 'hash-ml-dsa-65': 33 };
const NULL = Buffer.from('0500', 'hex');
const pair = generateKeyPairSync('ml-dsa-65');
const keyBits = spkiOf(pair.publicKey).subarray(-1952);

const bits = (bytes: Uint8Array): Buffer => tagged(0x03, Uint8Array.of(0), bytes);
const identifier = (name: keyof typeof ARCS, ...parameters: Buffer[]): Buffer =>
  sequence(Buffer.from('06096086480165030403', 'hex'), Uint8Array.of(ARCS[name]), ...parameters);
const bare = (spki: Buffer): Applicant => ({ ...SELF, spki, subject, names: NONE });

function csr(
  { publicKey, privateKey }: KeyPairKeyObjectResult,
  {
    spki = spkiOf(publicKey),
    algorithm = identifier(publicKey.asymmetricKeyType),
    signer = (info: Buffer) => sign(null, info, privateKey),
  } = {},
): Buffer {
  const info = sequence(integer('0'), encoded(nameOf(subject)), spki, tagged(0xa0));
  return sequence(info, algorithm, bits(signer(info)));
}

describe.each([
  ['ml-dsa-44', 10_496n],
  ['ml-dsa-65', 15_616n],
  ['ml-dsa-87', 20_736n],
] as const)('an %s key', (type, length) => {
  const keys = generateKeyPairSync(type);
  const applicants = [byCsr(csr(keys)), bare(spkiOf(keys.publicKey))];

  it('is certified only under a profile that opts in', async () => {
    for (const applicant of applicants) {
      expect((await issue(fixture.root, profile, applicant)).publicKey.equals(keys.publicKey)).toBe(true);
      expect(await fixture.refusal({ ...unchanged, mlDsaIssuer: true }, applicant)).toEqual({
        reason: 'REQUEST_INVALID',
        message: expect.stringContaining('needs `mlDsaSubjects: true`'),
      });
    }
  });

  it('is described to conditions, and reported by a relint once the profile opts out', () => {
    const { facts } = certificateRequest(input(profile, applicants[0]), profile, NOW);
    expect(facts['publicKey']).toMatchObject({ type: type.toUpperCase(), bits: length });
    expect(profileViolations(profile, facts)).toEqual([]);
    expect(profileViolations(unchanged, facts)).toEqual([expect.stringContaining('mlDsaSubjects')]);
  });
});

it.each(['keyEncipherment', 'dataEncipherment', 'keyAgreement'] as const)('refuses %s', async (usage) => {
  const refusal = await fixture.refusal(
    { ...profile, keyUsage: ['digitalSignature', usage] },
    byCsr(csr(pair)),
  );
  expect(refusal.message).toBe(`the profile is for ${usage}, which ML-DSA-65 keys do not support`);
});

it.each([
  ['ML-DSA-65 key has 1951 bytes, but needs 1952', identifier('ml-dsa-65'), keyBits.subarray(1)],
  ['ML-DSA-44 key has 1952 bytes, but needs 1312', identifier('ml-dsa-44'), keyBits],
  ['ML-DSA-87 key has 0 bytes', identifier('ml-dsa-87'), Buffer.alloc(0)],
  ['ML-DSA-65 key has algorithm parameters', identifier('ml-dsa-65', NULL), keyBits],
  ['ML-DSA-65 key has algorithm parameters', identifier('ml-dsa-65', integer('01')), keyBits],
  ['public key is HashML-DSA', identifier('hash-ml-dsa-65'), keyBits],
  ['public key is over 4096 bytes', identifier('ml-dsa-87'), Buffer.alloc(5000, 1)],
])('names the cause of a malformed key: %s', async (cause, algorithm, key) => {
  const spki = sequence(algorithm, bits(key));
  for (const applicant of [bare(spki), byCsr(csr(pair, { spki }))]) {
    expect(await fixture.refusal(profile, applicant)).toEqual({
      reason: 'REQUEST_INVALID',
      message: expect.stringContaining(cause),
    });
  }
});

it.each([
  ['is ML-DSA-44, but its key is of the kind ml-dsa-65', { algorithm: identifier('ml-dsa-44') }],
  ['is HashML-DSA', { algorithm: identifier('hash-ml-dsa-65') }],
  ['with invalid parameters', { algorithm: identifier('ml-dsa-65', NULL) }],
  ['has 64 bytes, but ML-DSA-65 needs 3309', { signer: () => Buffer.alloc(64, 1) }],
  ['does not verify', { signer: () => sign(null, Buffer.from('other'), pair.privateKey) }],
  ['does not verify', { signer: (info) => sign(null, info, { key: pair.privateKey, context: NULL }) }],
  ['does not verify', { algorithm: Buffer.from('300506032b6570', 'hex') }],
])("names the cause of a CSR's bad signature: %s", async (cause, flaw) => {
  expect(await fixture.refusal(profile, byCsr(csr(pair, flaw)))).toEqual({
    reason: 'REQUEST_INVALID',
    message: expect.stringContaining(cause),
  });
});

it('refuses a CSR with a further field, or with unused bits in its signature', async () => {
  const whole = csr(pair);
  const padded = Buffer.from(whole);
  padded[padded.length - 3310] = 3;
  for (const der of [sequence(whole.subarray(4), NULL), padded]) {
    expect(await fixture.refusal(profile, byCsr(der))).toEqual({
      reason: 'REQUEST_INVALID',
      message: expect.stringContaining('malformed signature, or content after it'),
    });
  }
});

it("is refused in a workload's identity", async () => {
  const { raw } = await issue(fixture.root, profile, byCsr(csr(pair)));
  expect(() => parseCertificate(raw)).toThrow('kind of public key is not accepted');
  await expect(publicKeyOf(csr(pair))).rejects.toThrow('only RSA, EC and Ed25519 keys can authenticate');
});
