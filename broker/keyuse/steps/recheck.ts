/** Repeats the checks of a permitted use after a wait. This keeps invariant 3 of `use-key.ts`. */

import { rulesOf as rulesOfAllowance } from '../../../policy/decide/delegation.ts';
import type { Decision } from '../../../policy/decision.ts';
import { MIN_FRESHNESS_MS } from '../../../policy/load/load-schedule.ts';
import { auditFailure } from '../../audit/entry/audit-failure.ts';
import { denied, Failure } from '../../common/errors/failure.ts';
import { staleReplicaFailure } from '../../state/cluster/freshness.ts';
import type { UseReservation } from '../enforcement/reservation.ts';
import type { Call } from '../idempotency/call.ts';
import { checkKeptDataKey, checkKeyState, keyFrozen, type UseStage } from '../key-checks.ts';
import type { Permitted, Use, VersionedUse } from '../use.ts';
import { decisionIfFresh, evaluate } from './decide.ts';
import type { StepParts } from './parts.ts';
import { rawSigningRefusal } from './raw-signing.ts';
import { checkDates } from './validate.ts';

/** Returns a Failure if the use must stop, the new Decision if a changed policy still allows it, or else undefined. */
export function recheck(
  parts: StepParts,
  permitted: Permitted,
  reservation: UseReservation,
  stage: UseStage = 'before',
): Failure | Decision | undefined {
  const { policy } = parts;
  const failure =
    checkRequest(parts, permitted) ??
    checkRuleFreezes(parts, permitted, reservation) ??
    checkRuleFreshness(parts, permitted, reservation) ??
    checkVersion(parts, permitted, stage);
  if (failure !== undefined) return failure;
  if (rawSigningRefusal(parts, permitted) !== undefined) return denied();
  if (policy().hash !== permitted.decision.policyHash) return decideAgain(parts, permitted);
  return checkTimeWindow(parts, permitted, reservation) ?? reservation.approval?.rejectionReason();
}

/** `recheck` for a use to which no rule applies. Add a check that needs no rule to one of these two functions. */
export function recheckWithoutRule(
  parts: StepParts,
  use: VersionedUse,
  stage: UseStage,
): Failure | undefined {
  return checkRequest(parts, use) ?? checkVersion(parts, use, stage);
}

/** Applies only before a request first uses its key. */
export function checkSinks({ sinks }: StepParts): Failure | undefined {
  if (sinks?.isStoppingKeyUse !== true) return undefined;
  return new Failure('AUDIT_UNAVAILABLE', 'a mandatory sink of the audit log is behind', {
    because: 'sink-behind',
  });
}

function checkRequest(parts: StepParts, use: Use): Failure | undefined {
  return (
    checkCall(use.call) ??
    checkAuditLog(parts) ??
    parts.callerValidator.rejectionReason(use.caller) ??
    checkKeyFreeze(parts, use) ??
    checkReplicaAge(parts)
  );
}

function checkVersion(parts: StepParts, use: VersionedUse, stage: UseStage): Failure | undefined {
  const { catalog, minDecrypt, policy } = parts;
  return (
    checkKeptDataKey(use, catalog) ??
    checkKeyState(use, catalog, stage, policy()) ??
    minDecrypt.rejectionReason(use.version) ??
    minDecrypt.rejectionReason(use.opened) ??
    checkPoolClaim(parts, use) ??
    checkDates(parts, use, stage === 'released')
  );
}

function checkCall(call: Call): Failure | undefined {
  if (call.aborted) return new Failure('CANCELLED', 'the caller went away');
  if (performance.now() >= call.deadline) return new Failure('DEADLINE_EXCEEDED', 'the deadline passed');
  return undefined;
}

function checkPoolClaim(
  { keyPools }: StepParts,
  { caller, operation, version }: VersionedUse,
): Failure | undefined {
  return keyPools.rejectionReason(caller.identity.spiffeId.id, operation, version);
}

export function checkAuditLog({ audit }: StepParts): Failure | undefined {
  return audit.failure === undefined ? undefined : auditFailure(audit.failure, 'no');
}

export function checkReplicaAge({ freshness }: StepParts): Failure | undefined {
  return freshness?.isBeyondGrace() === true ? staleReplicaFailure() : undefined;
}

function checkKeyFreeze({ freezes }: StepParts, { key }: Use): Failure | undefined {
  return key !== '' && freezes.isFrozen('key', key) ? keyFrozen() : undefined;
}

function checkRuleFreezes(
  { freezes }: StepParts,
  permitted: Permitted,
  reservation: UseReservation,
): Failure | undefined {
  if (freezes.rules.size === 0) return undefined;
  return rulesOf(permitted, reservation).some((rule) => freezes.rules.has(rule)) ? denied() : undefined;
}

/** The local replica's age may not exceed the `freshness` of any of the use's rules. */
function checkRuleFreshness(
  { freshness, policy }: StepParts,
  permitted: Permitted,
  reservation: UseReservation,
): Failure | undefined {
  if (freshness === undefined) return undefined;
  const ageMs = freshness.ageMs();
  if (ageMs <= MIN_FRESHNESS_MS) return undefined;
  const { allowRules } = policy();
  const isTooOld = (rule: string): boolean => ageMs > (allowRules.get(rule)?.freshnessMs ?? ageMs);
  return rulesOf(permitted, reservation).some(isTooOld) ? staleReplicaFailure() : undefined;
}

function checkTimeWindow(
  parts: StepParts,
  permitted: Permitted,
  { allowance }: UseReservation,
): Failure | undefined {
  if (allowance === undefined) return undefined;
  const now = parts.clock.now();
  const clockDoubtMs = parts.clock.uncertaintyMs();
  if (allowance.isOpenAt(now, clockDoubtMs)) return undefined;
  const { closedWindows } = evaluate(parts, permitted, { ...permitted.decisionInputs, now, clockDoubtMs });
  return denied({ closedWindows });
}

function decideAgain(parts: StepParts, permitted: Permitted): Failure | Decision {
  const { clock, freshness } = parts;
  if (permitted.isContentCurrent?.(permitted) === false) return denied();
  const inputs = { ...permitted.decisionInputs, now: clock.now(), clockDoubtMs: clock.uncertaintyMs() };
  const decision = evaluate(parts, permitted, inputs, freshness?.ageMs());
  if (decision.effect === 'allow') return decision;
  if (decisionIfFresh(parts, permitted, inputs) !== undefined) return staleReplicaFailure();
  return denied({ closedWindows: decision.closedWindows });
}

/** If the charged alternative is unknown, returns the rules of all alternatives. */
function rulesOf({ decision }: Permitted, { allowance }: UseReservation): string[] {
  const allowances = allowance === undefined ? decision.alternatives : [allowance];
  if (allowances === undefined) return [decision.rule];
  return allowances.flatMap(rulesOfAllowance);
}
