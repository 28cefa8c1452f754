// @module-tag heavy

/** Tests an issuer that has a different ML-DSA key on each token. */

import { verify, X509Certificate } from 'node:crypto';
import { AsnConvert } from '@peculiar/asn1-schema';
import { CertificateList } from '@peculiar/asn1-x509';
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { input, ROOT, SELF, spkiOf } from '../../../test/fakes/certificates/certificate-fixture.ts';
import { IssuingFixture, issuingPolicy } from '../../../test/fakes/certificates/issuing-fixture.ts';
import { crlUrlOf, webProfile } from '../../../test/fakes/certificates/parent-ca.ts';
import { callerOf, callFor, failureOf, policyOf } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { parseCertificate } from '../../identity/x509/certificate.ts';
import { kidOf } from '../../keys/key-catalog.ts';
import { distinctPublicKeys } from '../../keys/public-keys.ts';
import { checkNextIssuerKey, mlDsaIssuerAlarms } from '../../server/policy/issuer-validity.ts';
import { parseCsr } from './issuance/csr.ts';
import { certificateRequest } from './issuance/sign-certificate.ts';
import { issuerCsrs } from './issuer-csr.ts';

const ML_DSA_ROOT = { ...ROOT, id: 'web', mlDsaIssuer: true };

let ca: IssuingFixture;
beforeEach(() => {
  ca = new IssuingFixture();
});
afterEach(async () => {
  vi.restoreAllMocks();
  await ca.close();
});

const policyText = (issuers: readonly unknown[], terms: object = { mlDsaIssuer: true }): string =>
  issuingPolicy({ ...webProfile(issuers.join(''), 'http://pki.example.org'), ...terms });

async function selfSign(spki: Uint8Array, profile = ML_DSA_ROOT): Promise<X509Certificate> {
  const request = certificateRequest(input(profile, { ...SELF, kid: kidOf(spki) }), profile, ca.clock.now());
  return new X509Certificate((await ca.keyUse.typedSigning.sign(callerOf(), callFor(), request)).result);
}

/** Returns the self-signed certificates of both tokens' keys, which the profile `web` lists. */
async function start(algorithm = 'ML-DSA-65'): Promise<X509Certificate[]> {
  ca.policy = policyOf(policyText(['self'], { crl: undefined }));
  const roots: X509Certificate[] = [];
  for (const spki of distinctPublicKeys(await ca.create('ca', algorithm))) roots.push(await selfSign(spki));
  expect(roots).toHaveLength(2);
  ca.policy = policyOf(policyText(roots));
  await ca.restart();
  return roots;
}

it.each([
  ['ML-DSA-44', '2.16.840.1.101.3.4.3.17'],
  ['ML-DSA-65', '2.16.840.1.101.3.4.3.18'],
  ['ML-DSA-87', '2.16.840.1.101.3.4.3.19'],
])('each %s key signs its own certificates, CRL and CSR', async (algorithm, oid) => {
  const roots = await start(algorithm);
  for (const root of roots) {
    ca.policy = policyOf(policyText([root]));
    const leaves = await Promise.all([1, 2, 3, 4].map(() => ca.issue()));
    expect(leaves.filter((leaf) => !leaf.verify(root.publicKey))).toEqual([]);
    expect(leaves[0].signatureAlgorithmOid).toBe(oid);

    await ca.revoke({ certificates: [leaves[0].raw] });
    const crl = AsnConvert.parse(ca.get(crlUrlOf(leaves[0])).body, CertificateList);
    const signedPart = Buffer.from(crl.tbsCertListRaw);
    expect(verify(null, signedPart, root.publicKey, Buffer.from(crl.signature))).toBe(true);
    expect(signedPart.includes(leaves[0].serialNumber, 0, 'hex')).toBe(true);
    expect({ ...crl.signatureAlgorithm }).toEqual({ algorithm: oid });
  }
  const { certificateProfiles } = ca.policy;
  const { requests } = await issuerCsrs(
    ca.keyUse.ownSigning,
    certificateProfiles,
    ca.catalog.versions('ca'),
    1,
  );
  expect(requests.map(({ der }) => parseCsr(der).key.spki)).toEqual(
    roots.map(({ publicKey }) => spkiOf(publicKey)),
  );
});

it('signs only under a profile that opts in, and a rotation waits for that', async () => {
  const roots = await start();
  const [earlier, next] = roots.map(({ publicKey }) => spkiOf(publicKey));
  const blocker = () =>
    checkNextIssuerKey(ca.policy.certificateProfiles, { id: 'ca#2', publicKeys: [next] }, [earlier]);
  expect(blocker()).toBeUndefined();
  const alarms = () => mlDsaIssuerAlarms(ca.policy.certificateProfiles[0], ca.catalog);
  expect(alarms()).toEqual([]);

  ca.policy = policyOf(policyText(roots, { mlDsaSubjects: true }));
  expect(blocker()).toContain('set `mlDsaIssuer: true`');
  expect(alarms()).toMatchObject([
    { summary: expect.stringContaining('does not let ca#1, an ML-DSA key, sign') },
  ]);
  const refusal = {
    reason: 'REQUEST_INVALID',
    message: expect.stringContaining('needs `mlDsaIssuer: true`'),
  };
  expect(await failureOf(ca.issue())).toMatchObject(refusal);
  expect(await failureOf(selfSign(next, { ...ROOT, id: 'web' }))).toMatchObject(refusal);
});

it("signs no CRL in the place of a token that is down, and keeps issuing with the other's key", async () => {
  const [lost, kept] = await start();
  const { tokenSerial } = ca.catalog
    .find('ca', 1)
    .objects.find(({ publicKey }) => spkiOf(lost.publicKey).equals(publicKey));
  ca.tokenOf(tokenSerial).setState('down');
  const leaf = await ca.issue();
  expect(leaf.verify(kept.publicKey)).toBe(true);
  const { crls } = await ca.revoke({ serials: [leaf.serialNumber] });
  expect(crls.map(({ revoked, problem }) => [revoked, problem !== '']).sort()).toEqual([
    [0, true],
    [1, false],
  ]);
});

it("issues no certificate that is accepted as a workload's identity", async () => {
  await start();
  const { raw } = await ca.issue();
  expect(() => parseCertificate(raw)).toThrow('signature algorithm 2.16.840.1.101.3.4.3.18 is not accepted');
});

it('lets only a profile with `mlDsaIssuer` list as many as 16 large certificates', async () => {
  const [root] = await start('ML-DSA-87');
  const sixteen = Array(16).fill(root);
  expect(() => policyOf(policyText(sixteen, {}))).toThrow('needs `mlDsaIssuer`');
  ca.policy = policyOf(policyText(sixteen));
  expect((await ca.issue()).verify(root.publicKey)).toBe(true);
});
