/** Reserves a permitted use's limits and approvals, and waits for approvers if the caller asks for that. */

import { approvedContext } from '../../approvals/request/approval-request.ts';
import { claimSetsOf } from '../../approvals/request/verified-claims.ts';
import { Failure } from '../../common/errors/failure.ts';
import { catalogEntryOf } from '../../keys/key-catalog.ts';
import { type ContentForApprovers, NO_CONTENT } from '../content-for-approvers.ts';
import type { Enforcer } from '../enforcement/enforcer.ts';
import {
  EmptyReservation,
  type ReservationRequest,
  type UseReservation,
} from '../enforcement/reservation.ts';
import type { RuleRefusals } from '../enforcement/rule-refusals.ts';
import type { Call } from '../idempotency/call.ts';
import { needsNoEnforcement, type Permitted, Refused, type Reserved, type Use } from '../use.ts';
import { jobOf, markFirstRefusal } from '../withdrawal.ts';
import { closedWindowsOfOtherRules } from './decide.ts';
import type { StepParts } from './parts.ts';
import { recheck } from './recheck.ts';
import { checkDates } from './validate.ts';

/**
 * Returns synchronously if there is nothing to reserve. `GuardedToken` reserves guards later, once the content is known.
 * `shown` returns the content for approvers. @throws Refused
 */
export function reserve(
  parts: StepParts,
  permitted: Permitted,
  shown: () => ContentForApprovers = () => NO_CONTENT,
  enforcer: Enforcer = parts.enforcer,
  onRefused?: ReservationRequest['onRefused'],
): UseReservation | Promise<UseReservation> {
  const { decision, call } = permitted;
  if (needsNoEnforcement(decision)) return new EmptyReservation(decision.rule, undefined);
  call.trace?.enter('consume');
  let { rule } = decision;
  const noteRefusals = (refusals: RuleRefusals): void => {
    rule = refusals.approvalRule ?? decision.rule;
    onRefused?.(refusals);
  };
  return reserveWhenApproved(parts, permitted, shown, enforcer, noteRefusals).catch((error: unknown) => {
    if (!(error instanceof Failure)) throw error;
    throw new Refused(permitted, withClosedWindows(parts, permitted, error), { ...decision, rule });
  });
}

/** Adds the hours of other rules to the error of an exhausted limit, because they may open before it recovers. */
function withClosedWindows(parts: StepParts, permitted: Permitted, failure: Failure): Failure {
  const { reason, message, metadata } = failure;
  // A workload that is blocked for probing gets no `limit`, and its refusals must stay cheap.
  if (reason !== 'RATE_LIMITED' || metadata['limit'] === undefined) return failure;
  const windows = closedWindowsOfOtherRules(parts, permitted);
  if (windows.length === 0) return failure;
  return new Failure(reason, [message, ...windows].join('; '), { metadata });
}

/** Reserves and rechecks a use that no `GuardedToken` will recheck. @throws Refused, which describes `use` */
export async function reserveWithoutToken<P extends Permitted>(
  parts: StepParts,
  permitted: P,
  use: Use,
  shown?: () => ContentForApprovers,
): Promise<Reserved<P>> {
  const reservation = await reserve(parts, permitted, shown);
  try {
    await permitted.call.request?.takeOver();
  } catch (error) {
    await reservation.settle('no');
    throw error instanceof Failure ? new Refused(use, error, permitted.decision) : error;
  }
  const change = recheck(parts, permitted, reservation);
  if (change === undefined) return { permitted, reservation };
  await reservation.settle('no');
  if (change instanceof Failure) throw new Refused(use, change, permitted.decision);
  // A new policy allows the use too, but may have other costs.
  return reserveWithoutToken(parts, { ...permitted, decision: change }, use, shown);
}

async function reserveWhenApproved(
  parts: StepParts,
  permitted: Permitted,
  shown: () => ContentForApprovers,
  enforcer: Enforcer,
  onRefused: ReservationRequest['onRefused'],
): Promise<UseReservation> {
  const { call } = permitted;
  let opened: string | undefined;
  const costs = reservationRequest(permitted, shown, onRefused, (id) => {
    opened = id;
  });
  for (let hasWaited = false; ; hasWaited = true) {
    try {
      return await enforcer.take(costs);
    } catch (error) {
      await enforcer.approved(approvalToAwait(error, call, opened, hasWaited), call);
    }
    const dating = checkDates(parts, permitted);
    if (dating !== undefined) throw dating;
  }
}

/** Returns the approval request that `error` names. @throws the error for the caller, if the call is not to wait */
function approvalToAwait(error: unknown, call: Call, opened: string | undefined, hasWaited: boolean): string {
  if (!(error instanceof Failure)) throw error;
  const { metadata } = error;
  const id = metadata['approval'];
  if (id === undefined) throw error;
  if (id === opened || 'joined' in metadata) {
    throw markFirstRefusal(error, id === opened, call.waitsForApproval);
  }
  if (!call.waitsForApproval) throw error;
  if (call.aborted || performance.now() >= call.answerBy) throw error;
  if (metadata['approvers'] !== undefined) throw error;
  // The approval has its votes and still does not cover this retry, so waiting again would spin.
  if (hasWaited && 'signed_under' in metadata) throw error;
  return id;
}

function reservationRequest(
  permitted: Permitted,
  shown: () => ContentForApprovers,
  onRefused: ReservationRequest['onRefused'],
  onOpened: (id: string) => void,
): ReservationRequest {
  const { caller, call, key, operation, algorithm, decisionInputs, decision, version } = permitted;
  return {
    decision,
    identity: caller.identity,
    key,
    bytes: decisionInputs.bytes,
    isEmergency: decisionInputs.isEmergency === true,
    request: call.request,
    onRefused,
    approvalRequirement: () => ({
      requester: caller.identity.spiffeId.id,
      onBehalfOf: decisionInputs.attested?.onBehalfOf,
      claimSets: claimSetsOf(decisionInputs.attested),
      context: approvedContext(decisionInputs.context, decisionInputs.encryption),
      toolIsDefault: call.toolIsDefault,
      operation,
      key,
      version: decisionInputs.version,
      algorithm,
      ...shown(),
      catalogEntry: version === undefined ? '' : catalogEntryOf(version),
      job: jobOf(caller),
      onOpened,
    }),
  };
}
