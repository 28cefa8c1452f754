/** Converts an audit log write error to the caller's failure. The broker never releases a result without its entry. */

import { isDiskFull } from '../../common/errors/disk-full.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Cause } from '../../proto/causes.ts';
import type { Performed } from '../../proto/reasons.ts';
import { AuditError } from './entry.ts';

/** @param performed whether the key was used */
export function auditFailure(error: unknown, performed: Performed): Failure {
  if (error instanceof Failure) return error;
  if (error instanceof AuditError) {
    return error.reason === 'AUDIT_INCONSISTENT'
      ? new Failure(
          'AUDIT_INCONSISTENT',
          'the audit log is inconsistent: signing is stopped until an operator intervenes',
          { performed, cause: error },
        )
      : new Failure('AUDIT_UNAVAILABLE', 'the audit log cannot be written, so no result is released', {
          because: isDiskFull(error) ? 'disk-full' : undefined,
          performed,
          cause: error,
        });
  }
  return new Failure('INTERNAL', 'internal error', { performed, cause: error });
}

/** Returns the cause that a caller gets for an error of the audit log, if one is known. */
export function causeOfAuditError(error: Error & { readonly reason: string }): Cause | undefined {
  if (error.reason === 'CONFLICT') return 'entries-pruned';
  return isDiskFull(error) ? 'disk-full' : undefined;
}
