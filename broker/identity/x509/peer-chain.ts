/** Extracts the certificate chain and the key that a TLS peer sent. */

import type { X509Certificate } from 'node:crypto';
import { credentialKeyOf } from '../credential-key.ts';
import { MAX_CHAIN } from './x509-svid.ts';

/**
 * Returns the DER chain, leaf first, with at most one certificate more than `verifyX509Svid` accepts. A trailing root
 * is dropped only if it would make the chain too long, because by name it is indistinguishable from a self-issued
 * intermediate.
 */
export function chainOf(leaf: X509Certificate | undefined): Buffer[] {
  const chain: Buffer[] = [];
  for (let at = leaf; at !== undefined && chain.length <= MAX_CHAIN; at = at.issuerCertificate) {
    if (chain.length === MAX_CHAIN && at.subject === at.issuer) break;
    chain.push(at.raw);
  }
  return chain;
}

/** Returns the digest of the leaf's key, or undefined if the key is unusable. */
export function peerKeyOf(leaf: X509Certificate): string | undefined {
  try {
    return credentialKeyOf(leaf.publicKey);
  } catch (_unusable) {
    // The broker admits no key that cannot be exported.
    return undefined;
  }
}
