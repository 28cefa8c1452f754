/** Settles a permitted use's reservation and writes its audit entry. This keeps invariant 4 of `use-key.ts`. */

import { auditFailure } from '../../audit/entry/audit-failure.ts';
import type { Failure } from '../../common/errors/failure.ts';
import { isVersionPinned } from '../key-checks.ts';
import type { Permitted, ReservedUse } from '../use.ts';
import { DENIALS, permittedUseEntry, refusalDetail, withEarlierAttempts } from '../use-entry.ts';
import { contentReadBy } from './decide.ts';
import type { Outcome } from './operation.ts';
import type { StepParts } from './parts.ts';
import { appendRefusal } from './refuse.ts';
import { repeatableResult } from './repeat.ts';
import { checkDates } from './validate.ts';

/** Audits a successful use. Resolves to the leaf index once the entry is durable: return no result before. @throws Failure */
export async function conclude(
  parts: StepParts,
  use: ReservedUse,
  { output, detail, store }: Omit<Outcome<unknown>, 'result'>,
): Promise<number> {
  const { audit, generation, enforcer, pool } = parts;
  const { reservation, permitted } = use;
  const { call } = permitted;
  const { request } = call;
  const attempts = request?.withBorrowedAttempts(use.attempts) ?? use.attempts;
  // The machine may have been paused while the token signed.
  let withheld = checkDates(parts, permitted);
  if (store !== undefined) withheld ??= await store();
  if (withheld !== undefined) throw await failed(parts, use, withheld);
  call.trace?.enter('entry');
  const settled = reservation.settle('yes');
  if (settled !== undefined) await settled;
  try {
    const draft = permittedUseEntry(use, generation(), 'yes', contentReadBy(parts, permitted));
    draft.attempts = attempts;
    draft.output = output;
    draft.detail = detail;
    // If requests are queued, more entries will follow. A short delay lets them share one write and one wake-up.
    const { leafIndex } = await audit.append(draft, pool.hasBacklog ? call.slackMs : 0);
    call.trace?.recorded(leafIndex);
    enforcer.recorded(leafIndex, draft);
    recordConsumer(parts, permitted);
    if (request !== undefined) {
      request.used(reservation.record, attempts, leafIndex);
      request.released = repeatableResult(parts, permitted, leafIndex, reservation.rule);
    }
    if (reservation.allowance?.isBreakGlass) await parts.emergencyUses?.announce(leafIndex, draft);
    return leafIndex;
  } catch (error) {
    request?.used(reservation.record, attempts, undefined);
    throw auditFailure(error, 'yes');
  }
}

/** Audits a failed use, and returns the error for the caller. The reservation is released only if no attempt can have used the key. */
export async function failed(parts: StepParts, use: ReservedUse, last: Failure): Promise<Failure> {
  const { reservation, permitted } = use;
  const { request, trace } = permitted.call;
  const failure = withEarlierAttempts(last, use.attempts);
  const { performed, reason } = failure;
  const mayHaveUsedKey = performed !== 'no';
  const attempts = mayHaveUsedKey && request ? request.withBorrowedAttempts(use.attempts) : use.attempts;
  trace?.enter('entry');
  await reservation.settle(performed);
  const reads = contentReadBy(parts, permitted);
  const draft = { ...permittedUseEntry(use, parts.generation(), performed, reads), attempts, reason };
  // Audit a request that never reached a token as a refusal, so that a flood is counted instead of written.
  if (attempts.length === 0 && performed === 'no') {
    return appendRefusal(parts, permitted, failure, {
      ...draft,
      decision: DENIALS.has(reason) ? 'deny' : 'allow',
      detail: reason === 'POLICY_DENIED' ? refusalDetail(failure.message) : undefined,
    });
  }
  try {
    const { leafIndex } = await parts.audit.append(parts.refusedDecryptions?.notice(draft) ?? draft);
    trace?.recorded(leafIndex);
    if (mayHaveUsedKey) {
      parts.enforcer.recorded(leafIndex, draft);
      request?.used(reservation.record, attempts, leafIndex);
      if (reservation.allowance?.isBreakGlass) await parts.emergencyUses?.announce(leafIndex, draft);
    }
  } catch (error) {
    if (mayHaveUsedKey) request?.used(reservation.record, attempts, undefined);
    return auditFailure(error, performed);
  }
  return parts.successors.delayUntilActive(permitted, failure);
}

/** Records the caller as a consumer of the key version, for rotation. Updates only memory. */
export function recordConsumer({ policy, consumers }: StepParts, permitted: Permitted): void {
  const { caller, key, version } = permitted;
  if (version === undefined) return;
  // A certificate is not published yet when it is signed, so it must not end the rotation's wait for this workload.
  if (version.state === 'pre-activation') return;
  const isPinned = isVersionPinned(permitted);
  // With `needs`, or for a checksum list, a pin delays the version's deactivation, and not the activation of the next.
  const holds = isPinned && !permitted.call.isOfList && policy().keyTerms(key)?.rotation.needs === undefined;
  consumers.used(caller.identity.spiffeId.id, caller, key, version.version, isPinned, holds);
}
