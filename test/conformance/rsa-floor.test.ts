// @module-tag heavy

import { generateKeyPairSync, type KeyObject } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { parseSshPublicKey } from '../../broker/approvals/signatures/ssh-wire.ts';
import { prepare } from '../../broker/common/crypto/check.ts';
import { parseCertificate } from '../../broker/identity/x509/certificate.ts';
import { attributeProblem } from '../../broker/keys/expected-attributes.ts';
import { subjectKey } from '../../broker/keyuse/certificates/issuance/subject-key.ts';
import { sshString } from '../../broker/proto/ssh-format.ts';
import type { ObjectAttributes } from '../../hsm-adapters/adapter.ts';
import { readApproverKey } from '../../policy/load/approver-key.ts';
import { rsaProblem } from '../../policy/names/rsa-limits.ts';
import { openssl } from '../fakes/certificates/certificate-fixture.ts';

/** Tests that the same minimum requirements apply to RSA keys everywhere. */

const spkiOf = (key: KeyObject): Buffer => key.export({ type: 'spki', format: 'der' });
const bytes = (encoded: string | undefined): Buffer => Buffer.from(encoded ?? '', 'base64url');

function bound(key: KeyObject): string | undefined {
  const attributes: ObjectAttributes = {
    ckaId: '01',
    label: 'x',
    spec: { type: 'rsa', modulusBits: key.asymmetricKeyDetails?.modulusLength ?? 0 },
    usages: ['sign', 'verify'],
    sensitive: true,
    extractable: false,
    neverExtractable: true,
    alwaysSensitive: true,
    local: true,
    modifiable: false,
    copyable: false,
    alwaysAuthenticate: false,
    publicKey: spkiOf(key),
    publicKeyFrom: 'itself',
    permitted: undefined,
  };
  return attributeProblem({ provenance: 'bound', purpose: 'sign', algorithms: ['RS256'] }, attributes);
}

function sshLine(key: KeyObject): string {
  const { n, e } = key.export({ format: 'jwk' });
  const mpint = (value: Buffer): Buffer =>
    sshString(value[0]! >= 0x80 ? Buffer.concat([Buffer.from([0]), value]) : value);
  const blob = Buffer.concat([sshString('ssh-rsa'), mpint(bytes(e)), mpint(bytes(n))]);
  return `ssh-rsa ${blob.toString('base64')}`;
}

function certificateOf(bits: number, exponent: number): Buffer {
  const directory = mkdtempSync(join(tmpdir(), 'rsa-floor-'));
  try {
    const file = join(directory, 'c.der');
    openssl(
      ...['req', '-x509', '-newkey', `rsa:${bits}`, '-pkeyopt', `rsa_keygen_pubexp:${exponent}`, '-nodes'],
      ...['-keyout', join(directory, 'k'), '-subj', '/CN=x', '-days', '1', '-outform', 'DER', '-out', file],
    );
    return readFileSync(file);
  } finally {
    rmSync(directory, { recursive: true });
  }
}

/** Every entry point for an external public key. Each throws if the key is unacceptable. */
const PLACES: readonly (readonly [name: string, take: (key: KeyObject) => unknown])[] = [
  [
    'an object that is bound',
    (key) => {
      const rejectionReason = bound(key);
      if (rejectionReason !== undefined) throw new Error(rejectionReason);
    },
  ],
  ['a verification', (key) => prepare(spkiOf(key), 'PS256')],
  ['the subject of a certificate', (key) => subjectKey(spkiOf(key))],
  ['an approver’s SSH key', (key) => parseSshPublicKey(sshLine(key))],
  [
    'an approver’s SSH key in a policy',
    (key) => readApproverKey({ method: 'sshsig', publicKey: sshLine(key) }),
  ],
  [
    'an approver’s JWK in a policy',
    (key) => readApproverKey({ method: 'jws', publicKey: JSON.stringify(key.export({ format: 'jwk' })) }),
  ],
];

describe('minimum requirements for RSA keys', () => {
  it.each([
    ['a 1024-bit modulus', 1024, 0x1_0001],
    ['an exponent of 3', 2048, 3],
    ['an exponent of 257', 3072, 257],
  ])('rejects %s at every entry point', (_name, modulusLength, publicExponent) => {
    const { publicKey } = generateKeyPairSync('rsa', { modulusLength, publicExponent });
    for (const [place, take] of PLACES)
      expect(() => take(publicKey), place).toThrow(
        /RSA.*(must have 2048 to 8192|must be odd and 65537 or more)/,
      );
    expect(() => parseCertificate(certificateOf(modulusLength, publicExponent))).toThrow(/RSA key has/);
  });

  it('accepts a valid key at every entry point', () => {
    const { publicKey } = generateKeyPairSync('rsa', { modulusLength: 3072 });
    for (const [place, take] of PLACES) expect(() => take(publicKey), place).not.toThrow();
    expect(() => parseCertificate(certificateOf(2048, 0x1_0001))).not.toThrow();
  });

  it('rejects even or out-of-range exponents, and out-of-range modulus sizes', () => {
    for (const exponent of [0n, 1n, 3n, 65_536n, 65_538n, (1n << 256n) + 1n])
      expect(rsaProblem(2048, exponent)).toContain('public exponent');
    for (const exponent of [65_537n, 65_539n, (1n << 255n) + 1n])
      expect(rsaProblem(2048, exponent)).toBeUndefined();
    expect(rsaProblem(2047, 65_537n)).toContain('2047 bits');
    expect(rsaProblem(8193, 65_537n)).toContain('8193 bits');
  });
});
