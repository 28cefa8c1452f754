/** Reads a certificate's alternative names in Node's text form. */

import type { X509Certificate } from 'node:crypto';

/**
 * Returns undefined if the extension is absent or malformed, so such a certificate names nobody. Use this instead of
 * Node's getter, which throws for a malformed extension that any peer can send.
 */
export function alternativeNamesOf(certificate: X509Certificate | undefined): string | undefined {
  try {
    // Older releases of Node return null instead of throwing.
    return certificate?.subjectAltName ?? undefined;
  } catch {
    return undefined;
  }
}
