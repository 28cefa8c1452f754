/** Builds CSRs (PKCS#10, RFC 2986) for an issuer's key, or a key with `rotation.needs: certificate`. */

import { AsnConvert } from '@peculiar/asn1-schema';
import { Certificate } from '@peculiar/asn1-x509';
import type { CertificateProfile } from '../../../policy/decision.ts';
import { isProfileFor } from '../../../policy/tenant.ts';
import { lastmile } from '../../base/command-hint.ts';
import { Failure } from '../../common/errors/failure.ts';
import { type KeyVersion, kidOf } from '../../keys/key-catalog.ts';
import { distinct, distinctPublicKeys } from '../../keys/public-keys.ts';
import { type CsrNames, type CsrTemplate, requestedTemplate } from './csr-names.ts';
import { encoded, extension, integer, sequence, signed, tagged } from './issuance/der.ts';
import { type Issuer, issuersOf } from './issuance/issuer.ts';
import { keyIdentifierOf } from './issuance/tbs-certificate.ts';
import { algorithmIdentifier } from './issuance/x509-algorithms.ts';
import type { IssuerSigning } from './issuer-signing.ts';

/** The extensions that describe the subject itself: keyUsage, subjectAltName, basicConstraints and extKeyUsage. */
const COPIED: ReadonlySet<string> = new Set(['2.5.29.15', '2.5.29.17', '2.5.29.19', '2.5.29.37']);
/** OBJECT IDENTIFIER 1.2.840.113549.1.9.14 (RFC 2985, section 5.4.2). */
const EXTENSION_REQUEST = Buffer.from('06092a864886f70d01090e', 'hex');
const SUBJECT_KEY_IDENTIFIER = '2.5.29.14';

interface IssuerCsr {
  readonly der: Uint8Array;
  readonly subject: string;
  /** The RFC 7638 thumbprint of the public key. */
  readonly kid: string;
}

/**
 * Returns one CSR per public key and issuer name. An issuer's name and extensions come from its certificate in the
 * policy. Only other keys take the caller's `names`. `versions` lists all of the key's versions, oldest first, and
 * `wanted` is 0 for the pre-active one. @throws Failure CONFLICT, REQUEST_INVALID, or as `IssuerSigning.sign`
 */
export async function issuerCsrs(
  signing: Pick<IssuerSigning, 'sign'>,
  profiles: readonly CertificateProfile[],
  versions: readonly KeyVersion[],
  wanted: number,
  names?: CsrNames,
  needsCertificate = false,
): Promise<{ readonly version: number; readonly requests: readonly IssuerCsr[] }> {
  const key = versions[0]?.name;
  if (key === undefined) throw new Failure('REQUEST_INVALID', 'there is no key of that name');
  const ofKey = profiles.filter((profile) => isProfileFor(profile, key) && profile.issuer !== 'self');
  const issuers = ofKey.flatMap(issuersOf);
  const templates = templatesOf(ofKey, versions).map(issuerTemplate);
  const requested = names && requestedTemplate(key, names);
  if (templates.length > 0 && requested !== undefined) {
    throw new Failure(
      'REQUEST_INVALID',
      `${key} is an issuer, so its names come from the policy: run ${lastmile`keys csr ${key}`}`,
    );
  }
  if (templates.length === 0 && needsCertificate) {
    if (requested === undefined) {
      throw new Failure(
        'REQUEST_INVALID',
        `the CSR needs names: run ${lastmile`keys csr ${key} --like CERTIFICATE`}, or ${lastmile`keys csr ${key} --subject CN=NAME --dns NAME`}`,
      );
    }
    templates.push(requested);
  }
  if (templates.length === 0) {
    throw new Failure(
      'CONFLICT',
      `no certificate profile has a certificate of ${key} as its issuer, so there is no name to copy into the CSR: for a CA's first certificate, see docs/guides/issue-certificates.md; for any other key, set \`rotation.needs: certificate\` in the policy`,
      { because: 'setting-conflict' },
    );
  }
  const version = versions.findLast((one) =>
    wanted === 0 ? one.state === 'pre-activation' : one.version === wanted,
  );
  if (version === undefined && wanted !== 0)
    throw new Failure('REQUEST_INVALID', `${key} has no version ${wanted}`);
  if (version === undefined) {
    throw new Failure(
      'CONFLICT',
      `${key} has no next version yet: create one with ${lastmile`keys rotate ${key} --reason '…'`}, or name the active version, as in ${key}@${versions.findLast(({ state }) => state === 'active')?.version ?? 'VERSION'}`,
      { because: 'key-state' },
    );
  }
  const jose = version.algorithms[0]!;
  // Rejects an algorithm that cannot sign certificates, before the key is used.
  algorithmIdentifier(jose);
  const requests: IssuerCsr[] = [];
  for (const publicKey of distinct(version.objects)) {
    for (const template of templates) {
      const message = requestInfo(template, publicKey, identifierOf(publicKey, template, issuers));
      const detail = {
        subject: template.subject,
        ...(template.alternativeNames && { alternativeNames: template.alternativeNames }),
        kid: kidOf(publicKey),
      };
      const signature = await signing.sign({
        operation: 'sign-csr',
        version,
        jose,
        publicKey,
        message,
        detail,
        isForLeaf: template === requested,
      });
      requests.push({ ...detail, der: signed(message, jose, signature) });
    }
  }
  return { version: version.version, requests };
}

/** Returns each profile's issuer certificate for the newest version that has one, deduplicated by subject. */
function templatesOf(
  profiles: readonly CertificateProfile[],
  versions: readonly KeyVersion[],
): readonly Issuer[] {
  const publicKeys = versions.flatMap(distinctPublicKeys);
  const newest = profiles.flatMap((profile) => {
    const issuers = issuersOf(profile).toSorted((a, b) => a.notAfter - b.notAfter);
    return publicKeys.flatMap((publicKey) => issuers.filter(({ spki }) => spki.equals(publicKey))).slice(-1);
  });
  return [...new Map(newest.map((issuer) => [issuer.x509.subject, issuer])).values()];
}

/** A renewal keeps the identifier in use, because issued certificates name it in their authorityKeyIdentifier. */
function identifierOf(
  publicKey: Uint8Array,
  { nameDigest }: CsrTemplate,
  issuers: readonly Issuer[],
): Uint8Array {
  const [inUse] = issuers
    .filter((issuer) => issuer.nameDigest === nameDigest && issuer.spki.equals(publicKey))
    .sort((a, b) => b.notAfter - a.notAfter);
  return inUse?.keyIdentifier ?? keyIdentifierOf(publicKey);
}

function issuerTemplate({ x509, name, nameDigest }: Issuer): CsrTemplate {
  const { extensions = [] } = AsnConvert.parse(x509.raw, Certificate).tbsCertificate;
  const copied = [...extensions].filter(({ extnID }) => COPIED.has(extnID)).map(encoded);
  return { name, nameDigest, subject: x509.subject.replaceAll('\n', ', '), extensions: copied };
}

/** CertificationRequestInfo (RFC 2986, section 4.1). */
function requestInfo(
  { name, extensions }: CsrTemplate,
  publicKey: Uint8Array,
  keyId: Uint8Array,
): Uint8Array {
  const identifier = extension(SUBJECT_KEY_IDENTIFIER, false, tagged(0x04, keyId));
  const attribute = sequence(EXTENSION_REQUEST, tagged(0x31, sequence(...extensions, identifier)));
  return sequence(integer('0'), encoded(name), publicKey, tagged(0xa0, attribute));
}
