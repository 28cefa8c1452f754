/** Audits denials that no handler records, namely undecodable requests and invalid credentials or proofs. */

import { causeOfAuditError } from '../../audit/entry/audit-failure.ts';
import { AuditError, type AuditLog, type EntryKind } from '../../audit/entry/entry.ts';
import type { Method } from '../../base/methods.ts';
import { asFailure, Failure } from '../../common/errors/failure.ts';
import type { Log } from '../../common/telemetry/log.ts';
import { type ConnectedPeer, callerName } from '../../identity/caller.ts';
import { callerFields } from '../../identity/caller-facts.ts';
import { clientCertificateOf } from '../../identity/credential/holder.ts';
import { MeasuredFailure } from '../../identity/hardware/measured-failure.ts';
import { NonceNeeded } from '../../identity/proof/proofs.ts';
import { Unreadable } from './messages.ts';

const KINDS: Partial<Record<Method['service'], EntryKind>> = {
  KeyUse: 'key-use',
  Attestation: 'attestation',
};

/** The subject is the peer, never a rejected credential's identity, so a thief cannot use up the victim's quota. */
export async function recordRefusal(
  { audit, log }: { readonly audit: AuditLog; readonly log?: Log },
  method: Method,
  connected: ConnectedPeer,
  failure: Failure,
): Promise<Failure> {
  if (failure instanceof NonceNeeded) return failure;
  try {
    const first = await audit.appendRefusal({
      kind: KINDS[method.service] ?? 'method',
      ...(connected.identity === undefined
        ? {
            subject: callerName(connected),
            credential: clientCertificateOf(connected).sha256,
            peer: connected.peer,
          }
        : callerFields(connected)),
      ...(failure instanceof MeasuredFailure && failure.attested && { attested: failure.attested }),
      operation: `${method.service}.${method.name}`,
      decision: 'deny',
      reason: failure.reason,
      performed: 'no',
      ...(failure instanceof Unreadable ? {} : { detail: { ...failure.metadata, why: failure.message } }),
    });
    // Log only the first occurrence, like the audit log, so that repeats cannot flood the operational log.
    if (first !== undefined && !(failure instanceof Unreadable)) {
      const { reason, message: why, metadata } = failure;
      log?.('warn', `${method.name} is refused`, {
        ...metadata,
        reason,
        why,
        peer: connected.peer,
        entry: first.leafIndex,
      });
    }
    return failure;
  } catch (error) {
    return failureOf(error);
  }
}

export function failureOf(error: unknown): Failure {
  if (!(error instanceof AuditError)) return asFailure(error);
  if (error.reason === 'CONFLICT') {
    return new Failure(error.reason, error.message, { because: causeOfAuditError(error), cause: error });
  }
  // The request failed only because the audit log's own key could not sign.
  if (error.reason === 'KEY_UNUSABLE' || error.reason === 'TOKEN_UNREACHABLE')
    return new Failure(error.reason, error.message, { metadata: { key_of: 'log' }, cause: error });
  return new Failure(error.reason, 'the audit log cannot be written, so nothing is done', {
    because: causeOfAuditError(error),
    cause: error,
  });
}
