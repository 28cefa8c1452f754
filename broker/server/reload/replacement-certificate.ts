/** Validates a replacement for a listener's certificate. */

import { IdentityError } from '../../identity/identity.ts';
import { validityStage } from '../../identity/x509/lifetime.ts';
import {
  readServerCertificate,
  type ServerCertificate,
  ServerCertificateError,
} from '../../identity/x509/server-certificate.ts';
import { NotTaken } from './reloadable-file-set.ts';

/** @throws NotTaken if the pair is invalid, or replaces `before` outside its validity or with another SPIFFE ID */
export function readReplacementCertificate(
  certificate: string,
  key: string,
  before: ServerCertificate | undefined,
  now: number,
): ServerCertificate {
  const next = asNotTaken(() => readServerCertificate(certificate, key));
  if (before === undefined) return next;
  const stage = validityStage(next, now);
  if (stage === 'ended')
    throw new NotTaken(`the certificate expired at ${formatValidityTime(next.notAfter)}`);
  if (stage === 'not-yet')
    throw new NotTaken(
      `the certificate is not valid before ${formatValidityTime(next.notBefore)}: compare the clocks`,
    );
  if (before.uri !== undefined && next.uri !== before.uri)
    throw new NotTaken(
      `the certificate is for ${next.uri ?? 'no SPIFFE ID'}, and clients know the broker as ${before.uri}: restart the broker if this change is intended`,
    );
  return next;
}

export function asNotTaken<T>(read: () => T): T {
  try {
    return read();
  } catch (error) {
    const isKnown = error instanceof ServerCertificateError || error instanceof IdentityError;
    if (!isKnown) throw error;
    throw new NotTaken(error.message, { cause: error });
  }
}

export function formatValidityTime(time: number): string {
  return Number.isNaN(time) ? 'a time that cannot be read' : new Date(time).toISOString();
}
