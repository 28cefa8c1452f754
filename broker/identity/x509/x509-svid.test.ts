// @module-tag heavy

import 'reflect-metadata';
import { generateKeyPairSync, hash, X509Certificate } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import {
  BasicConstraintsExtension,
  ExtendedKeyUsage,
  ExtendedKeyUsageExtension,
  Extension,
  KeyUsageFlags,
  KeyUsagesExtension,
  SubjectAlternativeNameExtension,
  X509CertificateGenerator,
} from '@peculiar/x509';
import { beforeAll, describe, expect, it } from 'vitest';
import {
  createTestPki,
  type IssueOptions,
  type TestAuthority,
  type TestPki,
} from '../../../test/fakes/pki.ts';
import { IdentityError, type IdentityReason } from '../identity.ts';
import { type TrustBundle, trustBundleFromPem } from './trust-bundle.ts';
import { verifyX509Svid } from './x509-svid.ts';

const WORKLOAD = 'spiffe://example.org/ns/payments/sa/api';
const MINUTE = 60_000;

let pki: TestPki;
let bundle: TrustBundle;
beforeAll(async () => {
  pki = await createTestPki({ trustDomain: 'example.org' });
  bundle = trustBundleFromPem('example.org', pki.rootPem);
});

function reasonOf(run: () => unknown): [IdentityReason, string] | 'accepted' {
  try {
    run();
    return 'accepted';
  } catch (error) {
    if (!(error instanceof IdentityError)) throw error;
    return [error.reason, error.message];
  }
}

async function refusal(
  options: IssueOptions,
  from: TestAuthority = pki,
): Promise<[IdentityReason, string] | 'accepted'> {
  const { chain } = await from.issue({ spiffeId: WORKLOAD, ...options });
  return reasonOf(() => verifyX509Svid(chain, bundle, Date.now()));
}

describe('a valid X.509-SVID', () => {
  it('reports the SPIFFE ID, fingerprint, serial number and expiry', async () => {
    // The leaf must expire before its newly created CA, or the CA's expiry would be reported.
    const notAfter = new Date(Date.now() + 1_800_000);
    const { chain } = await pki.issue({ spiffeId: WORKLOAD, dnsNames: ['api.example.org'], notAfter });
    const identity = verifyX509Svid(chain, bundle, Date.now());
    expect(identity.spiffeId.id).toBe(WORKLOAD);
    const leaf = new X509Certificate(chain[0]!);
    expect(identity.credential.sha256).toBe(leaf.fingerprint256.replaceAll(':', '').toLowerCase());
    expect(identity.credential).toMatchObject({ serialNumber: leaf.serialNumber });
    expect(identity.credential.notAfter).toBe(Date.parse(leaf.validTo));
  });

  it.each(['P-384', 'P-521', 'RSA-2048', 'Ed25519'] as const)('accepts a %s key', async (key) => {
    expect(await refusal({ key })).toBe('accepted');
  });

  it('accepts an empty subject if the SAN is critical', async () => {
    expect(await refusal({ subject: '' })).toBe('accepted');
  });

  it('reports the keys of the CAs on the validated path, and ignores extra certificates', async () => {
    const [issuer, bystander] = [await pki.intermediate(), await pki.intermediate()];
    const { chain } = await issuer.issue({ spiffeId: WORKLOAD });
    const sent = [...chain, new X509Certificate(bystander.certificatePem).raw];
    expect(verifyX509Svid(sent, bundle, Date.now()).credential.authorityKeys).toEqual(
      [issuer, pki].map(({ certificatePem }) =>
        hash('sha256', new X509Certificate(certificatePem).publicKey.export({ type: 'spki', format: 'der' })),
      ),
    );
  });

  it('accepts intermediates, and uses the earliest expiry in the chain', async () => {
    const soon = new Date(Math.floor(Date.now() / 1000) * 1000 + MINUTE);
    const middle = await (await pki.intermediate()).intermediate({ notAfter: soon });
    const { chain } = await middle.issue({ spiffeId: WORKLOAD });
    expect(chain).toHaveLength(3);
    expect(verifyX509Svid(chain, bundle, Date.now()).credential.notAfter).toBe(soon.getTime());
    expect(reasonOf(() => verifyX509Svid(chain, bundle, soon.getTime() + 1))).toMatchObject([
      'SVID_EXPIRED',
      expect.stringMatching(/./),
    ]);
  });

  it('finds the issuing root in a bundle with several roots', async () => {
    const { chain } = await pki.issue({ spiffeId: WORKLOAD });
    const other = await createTestPki({ trustDomain: 'example.org' });
    const both = trustBundleFromPem('example.org', [other.rootPem, pki.rootPem]);
    expect(verifyX509Svid(chain, both, Date.now()).spiffeId.id).toBe(WORKLOAD);
  });

  it('accepts a valid root even if another with the same name and key is invalid', async () => {
    const keys = await crypto.subtle.generateKey({ name: 'ECDSA', namedCurve: 'P-256' }, true, [
      'sign',
      'verify',
    ]);
    const rootOf = (...extensions: readonly Extension[]) =>
      X509CertificateGenerator.createSelfSigned({
        keys,
        name: 'CN=root',
        signingAlgorithm: { name: 'ECDSA', hash: 'SHA-256' },
        extensions: [new BasicConstraintsExtension(true, undefined, true), ...extensions],
      });
    const good = await rootOf();
    const strange = await rootOf(new Extension('1.3.6.1.4.1.55555.1', true, new Uint8Array([5, 0])));
    const leaf = await X509CertificateGenerator.create({
      subject: 'CN=leaf',
      issuer: 'CN=root',
      publicKey: keys.publicKey,
      signingKey: keys.privateKey,
      signingAlgorithm: { name: 'ECDSA', hash: 'SHA-256' },
      extensions: [
        new KeyUsagesExtension(KeyUsageFlags.digitalSignature, true),
        new SubjectAlternativeNameExtension([{ type: 'url', value: WORKLOAD }]),
      ],
    });
    for (const roots of [
      [strange, good],
      [good, strange],
    ]) {
      const both = trustBundleFromPem(
        'example.org',
        roots.map((root) => root.toString('pem')),
      );
      expect(verifyX509Svid([Buffer.from(leaf.rawData)], both, Date.now()).spiffeId.id).toBe(WORKLOAD);
    }
    const alone = trustBundleFromPem('example.org', strange.toString('pem'));
    expect(reasonOf(() => verifyX509Svid([Buffer.from(leaf.rawData)], alone, Date.now()))).toEqual([
      'SVID_INVALID',
      'certificate has an unknown critical extension, 1.3.6.1.4.1.55555.1',
    ]);
  });
});

describe('leaf validation', () => {
  it.each<[string, IssueOptions, IdentityReason, RegExp]>([
    ['that has expired', { notAfter: new Date(Date.now() - MINUTE) }, 'SVID_EXPIRED', /expired/],
    [
      'that is not yet valid',
      { notBefore: new Date(Date.now() + MINUTE) },
      'SVID_NOT_YET_VALID',
      /not valid yet/,
    ],
    ['that is self-signed', { selfSigned: true }, 'SVID_UNTRUSTED', /does not lead/],
    ['that is a CA', { isCa: true }, 'SVID_INVALID', /authority certificate/],
    ['without a URI name', { uris: [], dnsNames: ['a.example.org'] }, 'SVID_INVALID', /has 0/],
    ['with two URI names', { uris: [WORKLOAD, `${WORKLOAD}2`] }, 'SVID_INVALID', /has 2/],
    ['with the same URI name twice', { uris: [WORKLOAD, WORKLOAD] }, 'SVID_INVALID', /has 2/],
    ['with an https name', { uris: ['https://example.org/x'] }, 'SVID_INVALID', /scheme/],
    ['with the trust domain alone', { uris: ['spiffe://example.org'] }, 'SVID_INVALID', /path/],
    ['with a query', { uris: ['spiffe://example.org/a?b'] }, 'SVID_INVALID', /character/],
    ['with an escape', { uris: ['spiffe://example.org/%61'] }, 'SVID_INVALID', /character/],
    ['with a NUL', { uris: ['spiffe://example.org/a\0b'] }, 'SVID_INVALID', /character/],
    [
      'of another trust domain',
      { uris: ['spiffe://other.org/x'] },
      'SVID_FOREIGN_TRUST_DOMAIN',
      /trust domain/,
    ],
    [
      'whose trust domain only starts with ours',
      { uris: ['spiffe://example.org.evil/x'] },
      'SVID_FOREIGN_TRUST_DOMAIN',
      /./,
    ],
    ['without key usage', { keyUsage: null }, 'SVID_INVALID', /key usage/],
    ['with key usage that is not critical', { keyUsageCritical: false }, 'SVID_INVALID', /critical/],
    [
      'without digitalSignature',
      { keyUsage: KeyUsageFlags.keyAgreement },
      'SVID_INVALID',
      /digitalSignature/,
    ],
    [
      'with keyCertSign',
      { keyUsage: KeyUsageFlags.digitalSignature | KeyUsageFlags.keyCertSign },
      'SVID_INVALID',
      /keyCertSign/,
    ],
    [
      'with cRLSign',
      { keyUsage: KeyUsageFlags.digitalSignature | KeyUsageFlags.cRLSign },
      'SVID_INVALID',
      /cRLSign/,
    ],
    ['for servers only', { extendedKeyUsage: [ExtendedKeyUsage.serverAuth] }, 'SVID_INVALID', /extended/],
    ['for clients only', { extendedKeyUsage: [ExtendedKeyUsage.clientAuth] }, 'SVID_INVALID', /extended/],
    [
      'with an empty subject and a non-critical SAN',
      { subject: '', alternativeNamesCritical: false },
      'SVID_INVALID',
      /critical/,
    ],
    ['with an RSA key of 1024 bits', { key: 'RSA-1024' }, 'SVID_INVALID', /2048/],
    ['signed with SHA-1', { hash: 'SHA-1' }, 'SVID_INVALID', /signature algorithm/],
    [
      'with an unknown critical extension',
      { extraExtensions: [new Extension('1.3.6.1.4.1.55555.1', true, new Uint8Array([5, 0]))] },
      'SVID_INVALID',
      /critical extension, 1\.3\.6\.1\.4\.1\.55555\.1/,
    ],
    [
      'with two extended key usages',
      { extraExtensions: [new ExtendedKeyUsageExtension([ExtendedKeyUsage.clientAuth])] },
      'SVID_INVALID',
      /twice/,
    ],
    [
      'with two alternative name extensions',
      { extraExtensions: [new Extension('2.5.29.17', false, Buffer.from('300686047370783a', 'hex'))] },
      'SVID_INVALID',
      /./,
    ],
  ])('rejects a leaf %s', async (_name, options, reason, message) => {
    const outcome = await refusal(options);
    expect(outcome[0]).toBe(reason);
    expect(outcome[1]).toMatch(message);
  });

  it('accepts an unknown non-critical extension', async () => {
    const extraExtensions = [new Extension('1.3.6.1.4.1.55555.1', false, new Uint8Array([5, 0]))];
    expect(await refusal({ extraExtensions })).toBe('accepted');
  });

  it.each(['secp224r1', 'secp256k1'])('rejects a key on the curve %s', async (namedCurve) => {
    const { publicKey } = generateKeyPairSync('ec', { namedCurve });
    const spki = new Uint8Array(publicKey.export({ type: 'spki', format: 'der' }));
    expect(await refusal({ publicKey: spki })).toMatchObject([
      'SVID_INVALID',
      expect.stringMatching(/P-256/),
    ]);
  });

  it('rejects an empty chain, garbage, oversized input and trailing bytes', async () => {
    const { chain } = await pki.issue({ spiffeId: WORKLOAD });
    const verify = (presented: readonly Uint8Array[]) =>
      reasonOf(() => verifyX509Svid(presented, bundle, Date.now()));
    expect(verify([])).toMatchObject(['SVID_MISSING', expect.stringMatching(/./)]);
    expect(verify([Buffer.from('not a certificate')])).toMatchObject([
      'SVID_INVALID',
      expect.stringMatching(/./),
    ]);
    expect(verify([Buffer.alloc(0)])).toMatchObject(['SVID_INVALID', expect.stringMatching(/./)]);
    expect(verify([Buffer.alloc(1 << 20, 0x30)])).toMatchObject([
      'SVID_INVALID',
      expect.stringMatching(/larger/),
    ]);
    expect(verify([Buffer.concat([chain[0]!, Buffer.from([0])])])).toMatchObject([
      'SVID_INVALID',
      expect.stringMatching(/plain DER/),
    ]);
  });

  it('rejects a leaf with any single byte altered', async () => {
    const { chain } = await pki.issue({ spiffeId: WORKLOAD });
    const leaf = chain[0]!;
    for (let i = 0; i < leaf.length; i++) {
      const changed = Buffer.from(leaf);
      changed[i]! ^= 1;
      expect(
        reasonOf(() => verifyX509Svid([changed], bundle, Date.now())),
        `byte ${i}`,
      ).not.toBe('accepted');
    }
  });
});

describe('chain validation', () => {
  it.each<[string, Parameters<TestAuthority['intermediate']>[0], RegExp]>([
    ['is not a CA', { isCa: false }, /./],
    ['has no key usage', { keyUsage: null }, /may not sign/],
    ['may only sign data', { keyUsage: KeyUsageFlags.digitalSignature }, /./],
    ['is restricted to serverAuth', { extendedKeyUsage: [ExtendedKeyUsage.serverAuth] }, /clients/],
    ['permits only another trust domain', { permittedUris: ['other.org'] }, /outside/],
    ['permits only subdomains', { permittedUris: ['.example.org'] }, /outside/],
    ['excludes our trust domain', { excludedUris: ['example.org'] }, /excluded/],
    ['permits only other hosts', { permittedDns: ['other.org'] }, /outside/],
    ['excludes this host', { excludedDns: ['host.example.org'] }, /excluded/],
  ])('rejects an intermediate that %s', async (_name, options, message) => {
    const middle = await pki.intermediate(options);
    const outcome = await refusal({ dnsNames: ['host.example.org'] }, middle);
    expect(outcome[0]).toBe('SVID_UNTRUSTED');
    expect(outcome[1]).toMatch(message);
  });

  it('rejects an intermediate with a weak key, a weak hash or an unknown critical extension', async () => {
    const extraExtensions = [new Extension('1.3.6.1.4.1.55555.1', true, new Uint8Array([5, 0]))];
    for (const defect of [{ key: 'RSA-1024' }, { hash: 'SHA-1' }, { extraExtensions }] as const) {
      expect(await refusal({}, await pki.intermediate(defect))).toMatchObject([
        'SVID_INVALID',
        expect.stringMatching(/./),
      ]);
    }
  });

  it('rejects a signing SVID with a path or a non-critical key usage', async () => {
    const under = async (value: string, keyUsageCritical = true) => {
      const extraExtensions = [new SubjectAlternativeNameExtension([{ type: 'url', value }])];
      const authority = await pki.intermediate({ extraExtensions, keyUsageCritical });
      const { chain } = await authority.issue({ spiffeId: WORKLOAD });
      return verifyX509Svid(chain, bundle, Date.now()).spiffeId.id;
    };
    expect(await under('spiffe://example.org')).toBe(WORKLOAD);
    await expect(under('spiffe://example.org/ca')).rejects.toThrow('with a path');
    await expect(under('spiffe://example.org', false)).rejects.toThrow('not critical');
  });

  it('enforces the path length constraint', async () => {
    const last = await pki.intermediate({ pathLength: 0 });
    expect(await refusal({}, last)).toBe('accepted');
    expect(await refusal({}, await last.intermediate())).toMatchObject([
      'SVID_UNTRUSTED',
      expect.stringMatching(/longer/),
    ]);
  });

  it('rejects a chain of more than five certificates', async () => {
    let authority: TestAuthority = pki;
    for (let i = 0; i < 4; i++) authority = await authority.intermediate();
    expect(await refusal({}, authority)).toBe('accepted');
    expect(await refusal({}, await authority.intermediate())).toMatchObject([
      'SVID_INVALID',
      expect.stringMatching(/longer than 5/),
    ]);
  });

  it('rejects an expired intermediate or root', async () => {
    const notAfter = new Date(Date.now() - MINUTE);
    expect(await refusal({}, await pki.intermediate({ notAfter }))).toMatchObject([
      'SVID_EXPIRED',
      expect.stringMatching(/./),
    ]);
    const old = await createTestPki({ trustDomain: 'example.org', notAfter });
    const { chain } = await old.issue({ spiffeId: WORKLOAD });
    const oldBundle = trustBundleFromPem('example.org', old.rootPem);
    expect(reasonOf(() => verifyX509Svid(chain, oldBundle, Date.now()))).toMatchObject([
      'SVID_EXPIRED',
      expect.stringMatching(/./),
    ]);
  });

  it('rejects a missing intermediate, and an impostor CA with the same name', async () => {
    const { chain } = await (await pki.intermediate()).issue({ spiffeId: WORKLOAD });
    expect(reasonOf(() => verifyX509Svid(chain.slice(0, 1), bundle, Date.now()))).toMatchObject([
      'SVID_UNTRUSTED',
      expect.stringMatching(/./),
    ]);
    const impostor = await createTestPki({ trustDomain: 'example.org' });
    expect(await refusal({}, impostor)).toMatchObject(['SVID_UNTRUSTED', expect.stringMatching(/./)]);
  });

  it('rejects a forged leaf presented with a genuine intermediate of the same name', async () => {
    const subject = 'CN=intermediate';
    const real = await (await pki.intermediate({ subject })).issue({ spiffeId: WORKLOAD });
    const impostor = await createTestPki({ trustDomain: 'example.org' });
    const forged = await (await impostor.intermediate({ subject })).issue({ spiffeId: WORKLOAD });
    const chain = [forged.chain[0]!, real.chain[1]!];
    expect(reasonOf(() => verifyX509Svid(chain, bundle, Date.now()))).toMatchObject([
      'SVID_UNTRUSTED',
      expect.stringMatching(/signature/),
    ]);
  });

  it("rejects an SVID that names the local trust domain but is issued by another domain's CA, even if the chain includes that root", async () => {
    const other = await createTestPki({ trustDomain: 'other.org' });
    const { chain } = await other.issue({ spiffeId: WORKLOAD });
    const withRoot = [...chain, Buffer.from(new X509Certificate(other.rootPem).raw)];
    expect(reasonOf(() => verifyX509Svid(withRoot, bundle, Date.now()))).toMatchObject([
      'SVID_UNTRUSTED',
      expect.stringMatching(/./),
    ]);
  });

  it('rejects a chain if the trust bundle is empty', async () => {
    const { chain } = await pki.issue({ spiffeId: WORKLOAD });
    const empty = { trustDomain: 'example.org', roots: [] };
    expect(reasonOf(() => verifyX509Svid(chain, empty, Date.now()))).toMatchObject([
      'SVID_UNTRUSTED',
      expect.stringMatching(/./),
    ]);
  });
});

const VECTORS = new URL('../../../../shared/vectors/spiffe/', import.meta.url);
describe.skipIf(!existsSync(VECTORS))(
  "X.509-SVID validation of go-spiffe's test certificates (skipped when ../shared/vectors is absent)",
  () => {
    const read = (name: string) => readFileSync(new URL(name, VECTORS), 'utf8');
    const chainOf = (name: string) =>
      (read(name).match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? []).map(
        (pem) => new X509Certificate(pem).raw,
      );

    it.each(['good-leaf-and-intermediate.pem', 'good-leaf-only.pem'])(
      'rejects the valid test certificate %s only because its root is not in the trust bundle',
      (name) => {
        // The vectors omit their roots, so a valid leaf fails only path validation.
        const outcome = reasonOf(() => verifyX509Svid(chainOf(name), bundle, Date.now()));
        expect(outcome).toMatchObject(['SVID_UNTRUSTED', expect.stringMatching(/does not lead/)]);
      },
    );

    it.each([
      ['wrong-leaf-ca-true.pem', 'SVID_INVALID', /authority/],
      ['wrong-leaf-cert-sign.pem', 'SVID_INVALID', /keyCertSign/],
      ['wrong-leaf-empty-id.pem', 'SVID_INVALID', /has 0/],
      ['wrong-leaf-no-digital-signature.pem', 'SVID_INVALID', /digitalSignature/],
      ['wrong-intermediate-no-ca.pem', 'SVID_UNTRUSTED', /./],
    ])('refuses %s', (name, reason, message) => {
      const outcome = reasonOf(() => verifyX509Svid(chainOf(name), bundle, Date.now()));
      expect(outcome[0]).toBe(reason);
      expect(outcome[1]).toMatch(message);
    });
  },
);
