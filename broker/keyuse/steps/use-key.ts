/**
 * The request path of every workload operation. `useKey` gives the order of the steps, each of which has a file in
 * this folder. A file in `operations/` supplies what is specific to one operation, and may import no step.
 *
 * The order is a security property. It maintains four invariants:
 *
 * 1. Policy comes before key lookup (`permit.ts`). A caller without a rule gets the same error whether or not the key
 *    exists, and the broker makes no catalog lookup for it that could reveal the difference.
 *
 * 2. Reservation comes before the token call (`perform.ts`, `guarded-token.ts`). If uses were counted afterwards,
 *    concurrent requests could all pass a limit of one, and a crash could lose a use. A reservation is released only
 *    if the operation provably did not run.
 *
 * 3. The checks run again after every wait (`recheck.ts`). While a request waits for approvers, a session or a token's
 *    response, its certificate can expire, a freeze can start or the policy can change. `GuardedToken` rechecks and
 *    sends the operation in the same turn of the event loop, so nothing can happen between the two.
 *
 * 4. The audit entry is durable before the result is returned (`conclude.ts`). Even after a crash, no caller holds a
 *    token's result that the audit log lacks.
 *
 * See docs/concepts/request-lifecycle.md.
 */

import type { Caller } from '../../identity/caller.ts';
import type { Call } from '../idempotency/call.ts';
import { Refused } from '../use.ts';
import { attemptOnTokens } from './attempt.ts';
import { beginUse } from './begin.ts';
import { computeMac, isMacWork } from './compute-mac.ts';
import { conclude } from './conclude.ts';
import { loadEarlierTry, mayFollowEarlierTry, returnStored } from './earlier-try.ts';
import type { AnyOperation } from './operation.ts';
import type { StepParts } from './parts.ts';
import { reserveUse } from './perform.ts';
import { admit } from './permit.ts';
import { RecordAccess } from './record-access.ts';
import { refuse } from './refuse.ts';
import { unbuiltFailure, validateRequest } from './validate.ts';
import { verifyInBroker } from './verify.ts';
import { verifyOnToken } from './verify-mac.ts';

/** Serves one request. `OperationParts` has the result of each kind of operation. @throws Failure, already audited */
export async function useKey(
  parts: StepParts,
  caller: Caller,
  call: Call,
  operation: AnyOperation,
): Promise<unknown> {
  try {
    // Fix the caller, the operation and the time that the policy sees.
    const use = beginUse(parts, caller, call, operation.intent);
    if ('failure' in operation) throw new Refused(use, unbuiltFailure(parts, use, operation.failure));
    // Check the request, the caller, the replica's age and the audit log.
    validateRequest(parts, use, operation.problem);
    // These take the remaining steps for several keys or versions, or need only some of them.
    if ('answer' in operation) return await operation.answer(use, new RecordAccess(parts));
    if ('compute' in operation) return await verifyOnToken(parts, use, operation);
    if ('isValid' in operation) return await verifyInBroker(parts, use, operation);
    // Evaluate the policy, and only then look at the key (invariant 1).
    const permitted = admit(parts, use, operation);
    // A retry must sign the same bytes as its earlier try.
    const retry = call.request;
    if (retry !== undefined && mayFollowEarlierTry(permitted)) {
      const earlier = await loadEarlierTry(retry, permitted, operation);
      if (earlier !== undefined) return await useKey(parts, caller, call, earlier);
    }
    const work = operation.plan(permitted, use);
    if (retry?.result !== undefined) {
      return await returnStored(parts, permitted, retry, retry.result, work.shown);
    }
    // Reserve limits and approvals (2). Before a key's first typed signature, also end its raw signing.
    const reserving = reserveUse(parts, permitted, work);
    const reserved = reserving instanceof Promise ? await reserving : reserving;
    // Recheck (3), call a token and check its result, with one failover.
    let value = await (isMacWork(work)
      ? computeMac(parts, reserved, work)
      : attemptOnTokens(parts, reserved, work));
    if (work.secondHalf !== undefined) value = await reserved.performSecondHalf(work.secondHalf, value);
    // Wait until the audit entry is durable (4).
    const outcome = operation.outcome(value, reserved.permitted);
    const leafIndex = await conclude(parts, reserved, outcome);
    return { ...outcome.result, version: reserved.permitted.version?.version, leafIndex };
  } catch (error) {
    throw error instanceof Refused ? await refuse(parts, error) : error;
  }
}
