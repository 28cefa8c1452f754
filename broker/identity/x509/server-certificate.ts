/** Loads and validates a listener's TLS certificate and key. */

import { createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto';
import { createSecureContext } from 'node:tls';
import { alternativeNamesOf } from '../../common/text/alternative-names.ts';
import { pemCertificates, unusedSuffix } from '../../common/text/pem.ts';
import { IdentityError } from '../identity.ts';
import { isValidAt } from './lifetime.ts';
import type { TrustBundle } from './trust-bundle.ts';
import { verifyServerChain } from './x509-svid.ts';

/** The certificate and key are unusable. The message is written for the operator. */
export class ServerCertificateError extends Error {
  override readonly name = 'ServerCertificateError';
}

/** A listener's certificate and matching key. The chain has not been verified against any root. */
export interface ServerCertificate {
  /** The original PEM text. */
  readonly certificate: string;
  readonly key: string;
  /** Leaf first. */
  readonly chain: readonly X509Certificate[];
  /** Validity period of the first certificate in the chain to expire, in milliseconds since the epoch. */
  readonly notBefore: number;
  readonly notAfter: number;
  /** The leaf's URI SAN if it has exactly one. For an X.509-SVID this is the SPIFFE ID. */
  readonly uri: string | undefined;
}

/** @throws ServerCertificateError if there is none, or one is invalid or truncated, as in a partly written file */
function certificatesOf(pem: string): readonly [X509Certificate, ...X509Certificate[]] {
  const { blocks, isCutOff, unused } = pemCertificates([pem], 'serverAuth');
  if (isCutOff) throw new ServerCertificateError('it ends in the middle of a certificate');
  const [first, ...others] = blocks.map((block, i) => {
    try {
      return new X509Certificate(block);
    } catch (cause) {
      throw new ServerCertificateError(`certificate ${i + 1} of it cannot be read`, { cause });
    }
  });
  if (first === undefined)
    throw new ServerCertificateError(`it contains no PEM certificate${unusedSuffix(unused)}`);
  return [first, ...others];
}

/**
 * Parses a certificate and key and test-loads them into a TLS context, which catches anything OpenSSL would reject in
 * the listener, such as a small key. It does not check validity dates; see `validityStage`.
 * @throws ServerCertificateError if they are unusable or do not match
 */
export function readServerCertificate(certificate: string, key: string): ServerCertificate {
  const chain = certificatesOf(certificate);
  const [leaf] = chain;
  if (!leaf.checkPrivateKey(privateKey(key)))
    throw new ServerCertificateError('the certificate does not match the private key');
  try {
    createSecureContext({ cert: certificate, key, minVersion: 'TLSv1.3' });
  } catch (cause) {
    throw new ServerCertificateError(`TLS cannot use it: ${openSslReason(cause)}`, { cause });
  }
  const soonest = chain.reduce((first, other) => (end(other) < end(first) ? other : first));
  const uris = (alternativeNamesOf(leaf) ?? '').split(', ').filter((name) => name.startsWith('URI:'));
  return {
    certificate,
    key,
    chain,
    notBefore: soonest.validFromDate.getTime(),
    notAfter: end(soonest),
    uri: uris.length === 1 ? uris[0]?.slice('URI:'.length) : undefined,
  };
}

/** Returns why a client that trusts this bundle would reject the chain, or undefined if it would not. */
export function chainFault(
  { chain }: ServerCertificate,
  { trustDomain, roots }: TrustBundle,
  now: number,
): IdentityError | undefined {
  // OpenSSL completes a chain with the intermediates of a bundle, but ends it only at a self-signed root.
  const path = pathOfLeaf([...chain, ...roots], now).map(({ raw }) => raw);
  try {
    verifyServerChain(path, { trustDomain, roots: roots.filter(isSelfSigned) }, now);
    return undefined;
  } catch (error) {
    if (!(error instanceof IdentityError)) throw error;
    return error;
  }
}

/** Returns the first certificate and its issuers below the root. Like a TLS client, it accepts them in any order. */
export function pathOfLeaf(certificates: readonly X509Certificate[], now: number): X509Certificate[] {
  const path = new Set(certificates.slice(0, 1));
  for (const certificate of path) {
    const issuers = certificates.filter((one) => certificate.checkIssued(one) && !isSelfSigned(one));
    const issuer = issuers.find((one) => isValidAt(one, now)) ?? issuers[0];
    if (issuer !== undefined) path.add(issuer);
  }
  return [...path];
}

function isSelfSigned(certificate: X509Certificate): boolean {
  return certificate.checkIssued(certificate);
}

function privateKey(pem: string): KeyObject {
  try {
    return createPrivateKey(pem);
  } catch (cause) {
    throw new ServerCertificateError(
      'the key is not a readable PEM private key; one with a passphrase cannot be used',
      { cause },
    );
  }
}

function end(certificate: X509Certificate): number {
  return certificate.validToDate.getTime();
}

function openSslReason(error: unknown): string {
  const { reason, message } = error as Error & { reason?: string };
  return reason ?? message;
}
