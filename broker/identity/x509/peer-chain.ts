/** The chain of certificates that the other side of a TLS connection has sent. */

import type { X509Certificate } from 'node:crypto';
import { MAX_CHAIN } from './x509-svid.ts';

/**
 * DER, leaf first, and at most one more than `verifyX509Svid` takes. A root at the end is not needed, and is left out where it
 * would make the chain too long. Its name does not tell it from an intermediate that is called like its issuer.
 */
export function chainOf(leaf: X509Certificate | undefined): Buffer[] {
  const chain: Buffer[] = [];
  for (let at = leaf; at !== undefined && chain.length <= MAX_CHAIN; at = at.issuerCertificate) {
    if (chain.length === MAX_CHAIN && at.subject === at.issuer) break;
    chain.push(at.raw);
  }
  return chain;
}
