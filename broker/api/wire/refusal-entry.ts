/** Refusals that no handler has put on record: of a request that cannot be read, or whose credential or proof does not count. */

import { AuditError, type AuditLog, type EntryKind } from '../../audit/entry/entry.ts';
import { asFailure, Failure } from '../../common/errors/failure.ts';
import type { Log } from '../../common/telemetry/log.ts';
import { type Connected, nameOf } from '../../identity/caller.ts';
import { callerFields } from '../../identity/caller-facts.ts';
import { holderOf } from '../../identity/credential/holder.ts';
import { NonceNeeded } from '../../identity/proof/proofs.ts';
import type { Method } from '../../proto/methods.ts';
import { Unreadable } from './messages.ts';

const KINDS: Partial<Record<Method['service'], EntryKind>> = {
  KeyUse: 'key-use',
  Attestation: 'attestation',
};

/**
 * Resolves to what the caller is told. The subject is who is proven, never whom a refused credential names: a thief must not use up
 * its victim's quota of log bytes.
 */
export async function recordRefusal(
  { audit, log }: { readonly audit: AuditLog; readonly log?: Log },
  method: Method,
  asker: Connected,
  failure: Failure,
): Promise<Failure> {
  if (failure instanceof NonceNeeded) return failure;
  try {
    const first = await audit.appendRefusal({
      kind: KINDS[method.service] ?? 'method',
      ...(asker.identity === undefined
        ? { subject: nameOf(asker), credential: holderOf(asker).sha256, peer: asker.peer }
        : callerFields(asker)),
      operation: `${method.service}.${method.name}`,
      decision: 'deny',
      reason: failure.reason,
      performed: 'no',
      ...(failure instanceof Unreadable ? {} : { detail: { ...failure.metadata, why: failure.message } }),
    });
    // Repeats are only counted in the audit log, and so cannot flood the operator's either.
    if (first !== undefined && !(failure instanceof Unreadable)) {
      const { reason, message: why, metadata } = failure;
      log?.('warn', `${method.name} is refused`, {
        ...metadata,
        reason,
        why,
        peer: asker.peer,
        entry: first.leafIndex,
      });
    }
    return failure;
  } catch (error) {
    return failureOf(error);
  }
}

/** What a caller is told of anything that was thrown. */
export function failureOf(error: unknown): Failure {
  if (!(error instanceof AuditError)) return asFailure(error);
  if (error.reason === 'CONFLICT') return new Failure(error.reason, error.message, { cause: error });
  // Nothing was in the way of what was asked but a signature of the log's own key.
  if (error.reason === 'KEY_UNUSABLE' || error.reason === 'TOKEN_UNREACHABLE')
    return new Failure(error.reason, error.message, { metadata: { key_of: 'log' }, cause: error });
  return new Failure(error.reason, 'the audit log cannot be written, so nothing is done', { cause: error });
}
