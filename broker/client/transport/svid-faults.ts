/** Checks the client's own SVID, to explain a handshake that the broker rejected without a reason. */

import type { X509Certificate } from 'node:crypto';
import { alternativeNamesOf } from '../../common/text/alternative-names.ts';
import type { Reason } from '../../proto/reasons.ts';
import { extensionsOf } from './extensions.ts';
import { trustDomainOf, uriNames } from './names.ts';
import type { Svid } from './svid.ts';

const SERVER_AUTH = '1.3.6.1.5.5.7.3.1';
const CLIENT_AUTH = '1.3.6.1.5.5.7.3.2';
const ANY_EXTENDED_KEY_USAGE = '2.5.29.37.0';

/** A reason, and a message that names the violated rule. */
type Fault = readonly [Reason, string];

/** Applies the commonly violated rules of identity/x509/x509-svid.ts. svid-faults.test.ts checks that they agree. */
export function findSvidFault(svid: Svid, brokerId: string, now: number): Fault | undefined {
  if (svid.isSelfSigned === true)
    return [
      'SVID_UNTRUSTED',
      'our certificate is self-signed, which needs `attestation.self_signed: true` in its lastmile.yaml',
    ];
  const leaf = svid.chain[0]!;
  return (
    checkValidity(svid.chain, now) ??
    checkNames(leaf, brokerId) ??
    checkUsages(leaf) ??
    checkChain(svid.chain, svid.trustBundle)
  );
}

function checkValidity(chain: readonly X509Certificate[], now: number): Fault | undefined {
  for (const { validFrom, validTo } of chain) {
    if (now >= Date.parse(validTo)) {
      return ['SVID_EXPIRED', `our X.509-SVID expired at ${new Date(validTo).toISOString()}`];
    }
    if (now < Date.parse(validFrom)) {
      return [
        'SVID_NOT_YET_VALID',
        `our X.509-SVID is not valid until ${new Date(validFrom).toISOString()}; check the clock`,
      ];
    }
  }
  return undefined;
}

function checkNames(leaf: X509Certificate, brokerId: string): Fault | undefined {
  const names = uriNames(alternativeNamesOf(leaf));
  const trustDomain = names?.length === 1 ? trustDomainOf(names[0]!) : undefined;
  if (trustDomain === undefined)
    return ['SVID_INVALID', 'our certificate does not have exactly one SPIFFE ID'];
  if (extensionsOf(leaf).isCa)
    return ['SVID_INVALID', 'our certificate is a CA certificate, not an X.509-SVID'];
  if (trustDomain === trustDomainOf(brokerId)) return undefined;
  return [
    'SVID_FOREIGN_TRUST_DOMAIN',
    `our X.509-SVID is in trust domain ${trustDomain}, which is not the broker's`,
  ];
}

function checkUsages(leaf: X509Certificate): Fault | undefined {
  const { keyUsage } = extensionsOf(leaf);
  if (keyUsage === undefined || !keyUsage.isCritical)
    return ['SVID_INVALID', 'the key usage of our X.509-SVID is absent or not critical'];
  if (!keyUsage.has('digitalSignature'))
    return ['SVID_INVALID', 'the key usage of our X.509-SVID lacks digitalSignature'];
  if (keyUsage.has('keyCertSign') || keyUsage.has('cRLSign'))
    return ['SVID_INVALID', 'the key usage of our X.509-SVID has keyCertSign or cRLSign'];
  // Node's `keyUsage` is the extended key usage. Despite its type, it is undefined if the extension is absent.
  const extended = leaf.keyUsage as readonly string[] | undefined;
  if (extended !== undefined && !(extended.includes(SERVER_AUTH) && extended.includes(CLIENT_AUTH))) {
    return [
      'SVID_INVALID',
      'the extended key usage of our X.509-SVID must have both serverAuth and clientAuth, or be absent',
    ];
  }
  return undefined;
}

const MISSING_KEY_CERT_SIGN: Fault = [
  'SVID_UNTRUSTED',
  'a CA in the chain of our X.509-SVID has no key usage keyCertSign',
];

/** Checks the chain, which must be ordered: the leaf first, then each certificate's issuer. */
function checkChain(chain: readonly X509Certificate[], roots: readonly X509Certificate[]): Fault | undefined {
  for (const [i, at] of chain.entries()) {
    const root = roots.find((candidate) => isIssuedBy(at, candidate));
    if (root !== undefined) return checkAuthorities([...chain.slice(1, i + 1), root]);
    const next = chain[i + 1];
    if (next === undefined || !isIssuedBy(at, next)) break;
  }
  // OpenSSL never treats a certificate without keyCertSign as an issuer, so check for that separately.
  const unfit = chain.slice(1).find((above) => extensionsOf(above).keyUsage?.has('keyCertSign') === false);
  if (unfit !== undefined) return MISSING_KEY_CERT_SIGN;
  return chainsToRoot(chain[0]!, chain.slice(1), roots)
    ? [
        'SVID_UNTRUSTED',
        'the chain of our X.509-SVID is not in order: the leaf first, then the issuer of each',
      ]
    : ['SVID_UNTRUSTED', 'our X.509-SVID does not chain to the trust bundle: is an intermediate missing?'];
}

/** @param authorities the CAs, from the leaf's issuer to the root */
function checkAuthorities(authorities: readonly X509Certificate[]): Fault | undefined {
  for (const [below, authority] of authorities.entries()) {
    const { keyUsage, pathLength } = extensionsOf(authority);
    const isRoot = below === authorities.length - 1;
    if (keyUsage === undefined ? !isRoot : !keyUsage.has('keyCertSign')) return MISSING_KEY_CERT_SIGN;
    const extended = authority.keyUsage as readonly string[] | undefined;
    if (
      extended !== undefined &&
      !extended.includes(CLIENT_AUTH) &&
      !extended.includes(ANY_EXTENDED_KEY_USAGE)
    )
      return [
        'SVID_UNTRUSTED',
        'the extended key usage of a CA in the chain of our X.509-SVID lacks clientAuth',
      ];
    if (pathLength !== undefined && below > pathLength)
      return ['SVID_UNTRUSTED', 'the chain of our X.509-SVID is longer than the path length of a CA allows'];
  }
  return undefined;
}

function chainsToRoot(
  certificate: X509Certificate,
  intermediates: readonly X509Certificate[],
  roots: readonly X509Certificate[],
): boolean {
  if (roots.some((root) => isIssuedBy(certificate, root))) return true;
  const issuer = intermediates.find((candidate) => isIssuedBy(certificate, candidate));
  return (
    issuer !== undefined &&
    chainsToRoot(
      issuer,
      intermediates.filter((other) => other !== issuer),
      roots,
    )
  );
}

function isIssuedBy(certificate: X509Certificate, issuer: X509Certificate): boolean {
  return certificate.checkIssued(issuer) && certificate.verify(issuer.publicKey);
}
