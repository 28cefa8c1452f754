import { X509Certificate } from 'node:crypto';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { DAY, input, NOW, ROOT, SELF } from '../../../../test/fakes/certificates/certificate-fixture.ts';
import {
  API,
  callerOf,
  callFor,
  failureOf,
  KeyUseFixture,
  policyOf,
} from '../../../../test/fakes/key-use/key-use-fixture.ts';
import { typedSigner } from '../../../../test/fakes/key-use/typed-signer.ts';
import { publishKey } from '../../../keys/key-catalog.ts';
import { distinctPublicKeys } from '../../../keys/public-keys.ts';
import type { CertificateProfile } from './certificate-profile.ts';
import { type Applicant, certificateRequest } from './sign-certificate.ts';

/** Tests an issuer that has a separate key pair on each token. */

let fixture: KeyUseFixture;
let kids: readonly string[];
beforeEach(async () => {
  fixture = new KeyUseFixture(['one', 'two', 'three']);
  fixture.policy = policyOf(`
version: 1
certificateProfiles:
  - { id: root, issuer: self, validity: { max: 1d }, keyUsage: [digitalSignature] }
  - { id: web, issuer: self, validity: { max: 1d }, keyUsage: [digitalSignature] }
rules:
  - id: ca
    workloads: ["${API}"]
    keys: ["ca"]
    operations: [sign-certificate]
    certificate: { profiles: [root, web] }
`);
  const version = await fixture.create('ca', 'Ed25519');
  kids = distinctPublicKeys(version).map((spki) => publishKey(spki, []).kid);
});
afterEach(() => fixture.close());

async function certify(profile: CertificateProfile, applicant: Applicant): Promise<X509Certificate> {
  const request = certificateRequest(input(profile, applicant), profile, NOW);
  return new X509Certificate((await fixture.keyUse.typedSigning.sign(callerOf(), callFor(), request)).result);
}

const self = (kid?: string): Applicant => ({ ...SELF, kid });
const kidOf = ({ publicKey }: X509Certificate): string =>
  publishKey(publicKey.export({ type: 'spki', format: 'der' }), []).kid;

describe('a self-signed certificate', () => {
  it("contains and is signed by the key pair that the request's `kid` selects, regardless of which token holds it", async () => {
    for (const kid of [...kids, ...kids]) {
      const certificate = await certify(ROOT, self(kid));
      expect(kidOf(certificate)).toBe(kid);
      expect(certificate.verify(certificate.publicKey)).toBe(true);
    }
  });

  it('rejects a missing or unknown kid, and lists the choices for a missing one', async () => {
    const refused = await failureOf(certify(ROOT, self()));
    expect(refused).toMatchObject({ reason: 'REQUEST_INVALID', performed: 'no' });
    for (const kid of kids) expect(refused.message).toContain(kid);
    expect(await failureOf(certify(ROOT, self('x')))).toMatchObject({ reason: 'REQUEST_INVALID' });
    expect(fixture.tokens.flatMap(({ calls }) => calls).filter(({ kind }) => kind === 'sign')).toEqual([]);
    expect(fixture.log.refusals.length).toBeGreaterThan(0);
  });

  it("fails with TOKEN_UNREACHABLE if the selected key's token is down", async () => {
    fixture.tokenOf(fixture.catalog.find('ca', 1)!.objects[0]!.tokenSerial).setState('down');
    const [first, ...rest] = kids;
    expect(await failureOf(certify(ROOT, self(first)))).toMatchObject({ reason: 'TOKEN_UNREACHABLE' });
    expect(kidOf(await certify(ROOT, self(rest[0])))).toBe(rest[0]);
  });
});

describe('an issuer with a key pair per token', () => {
  const leaf = (): Applicant => ({ ...SELF, spki: typedSigner('ES256').key.publicKey });
  const web = (issuer: string): CertificateProfile => ({
    id: 'web',
    issuer,
    possession: 'none',
    subject: { CN: 'api' },
    names: {},
    validity: { max: DAY },
    keyUsage: ['digitalSignature'],
    extKeyUsage: ['clientAuth'],
  });

  it('signs only on tokens whose key has an issuer certificate', async () => {
    const roots = [await certify(ROOT, self(kids[0])), await certify(ROOT, self(kids[2]))];
    const profile = web(roots.map(String).join(''));
    for (let i = 0; i < 9; i++) {
      const certificate = await certify(profile, leaf());
      expect(roots.some((root) => certificate.verify(root.publicKey))).toBe(true);
    }
  });

  it('refuses to issue a certificate if the configured issuer certificate matches the CA key on none of the tokens', async () => {
    const other = typedSigner('Ed25519');
    const foreign = new X509Certificate(await other.sign(certificateRequest(input(ROOT, SELF), ROOT, NOW)));
    expect(await failureOf(certify(web(foreign.toString()), leaf()))).toMatchObject({
      reason: 'KEY_UNUSABLE',
      message: expect.stringContaining('matches the signing key'),
    });
  });
});
