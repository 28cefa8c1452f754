/** Decides whether the broker keeps presenting its X.509-SVID when a source offers another. */

import { chainFault, type ServerCertificate } from '../../identity/x509/server-certificate.ts';
import type { TrustBundle } from '../../identity/x509/trust-bundle.ts';

/** Three checks of the files, so that one of them falls before the expiry. */
const RELEASE_BEFORE_EXPIRY_MS = 30_000;

/**
 * Returns why `present` must stay, or undefined if `next` may replace it. Clients may trust a root that the bundle
 * lacks, so a chain that does not verify is still better than one that expires, or that does not verify either.
 */
export function holdReason(
  present: ServerCertificate,
  next: ServerCertificate,
  bundle: TrustBundle,
  now: number,
): string | undefined {
  const fault = chainFault(next, bundle, now);
  if (fault === undefined) return undefined;
  if (chainFault(present, bundle, now + RELEASE_BEFORE_EXPIRY_MS) !== undefined) return undefined;
  return `the certificate does not verify against the trust bundle: ${fault.message}`;
}
