/** Authorises and audits a retry that gets a cached result. */

import type { Decision } from '../../../policy/decision.ts';
import { type ClaimSet, claimSetsOf, isSameRun } from '../../approvals/request/verified-claims.ts';
import { auditFailure } from '../../audit/entry/audit-failure.ts';
import type { EntryDraft } from '../../audit/entry/entry.ts';
import { denied, Failure } from '../../common/errors/failure.ts';
import type { Caller } from '../../identity/caller.ts';
import { forArtefact, identityFacts } from '../../identity/caller-facts.ts';
import { CachedUse } from '../cached-use.ts';
import { EmptyReservation } from '../enforcement/reservation.ts';
import type { Call } from '../idempotency/call.ts';
import { type RepeatableResult, resultOfAnotherRun } from '../idempotency/retry-state.ts';
import { type Permitted, Refused, type Use } from '../use.ts';
import { baseUseEntry } from '../use-entry.ts';
import { evaluate } from './decide.ts';
import type { StepParts } from './parts.ts';
import { recheck } from './recheck.ts';
import { refuse } from './refuse.ts';

/** Returns the handle through which the response cache repeats a result. `leafIndex` is undefined for an unaudited use. */
export function repeatableResult(
  parts: StepParts,
  permitted: Permitted,
  leafIndex: number | undefined,
): RepeatableResult {
  const { request } = permitted.call;
  const repeats = leafIndex === undefined ? undefined : (request?.earlier?.leafIndex ?? leafIndex);
  const snapshot = parts.snapshots.of(permitted);
  return new CachedUse(parts.authoriseRetry, snapshot, permitted.decisionInputs, request?.id, repeats);
}

/** A cached result is returned only if the workload may still make the request, and is audited. @throws Failure */
export async function authoriseRetry(
  parts: StepParts,
  { before, request, repeats }: CachedUse,
  from: Caller,
  call: Call,
): Promise<void> {
  const caller = forArtefact(from, before.decisionInputs);
  const { evidence, attested, svidIssuedAt, isProven } = identityFacts(caller);
  const decisionInputs = { ...before.decisionInputs, evidence, attested, svidIssuedAt, isProven };
  const permitted: Permitted = { ...before, caller, call, decisionInputs };
  const { decision, version } = before;
  const change =
    checkRetryIdentity(parts, before, permitted) ??
    recheck(parts, permitted, new EmptyReservation(decision.rule, undefined), 'released');
  if (change instanceof Failure) throw await refuse(parts, new Refused(permitted, change, decision));
  if (repeats === undefined) return;
  const inputs = decisionInputs.encryption && { encryption: decisionInputs.encryption };
  await auditRepeat(parts, permitted, decision, { version: version?.version, repeats, request, inputs });
}

/** Returns the leaf index of the entry for a result that is returned again. @throws Failure */
export async function auditRepeat(
  parts: StepParts,
  use: Use,
  decision: Decision,
  fields: Pick<EntryDraft, 'version' | 'repeats' | 'request' | 'inputs'>,
): Promise<number> {
  try {
    const { leafIndex } = await parts.audit.append({
      ...baseUseEntry(use, parts.generation(), 'allow'),
      ...fields,
      performed: 'no',
      rule: decision.rule,
      policy: decision.policyHash,
    });
    return leafIndex;
  } catch (error) {
    throw auditFailure(error, 'yes');
  }
}

/**
 * Denies a retry with a weaker identity: the same SPIFFE ID can return with other evidence or without a proof. Every
 * rule that matched the original must match the retry, because the charged rule is not known here.
 */
function checkRetryIdentity(parts: StepParts, first: Omit<Use, 'call'>, again: Use): Failure | undefined {
  // This applies whatever the rules require: the gateway has seen the request and could replay it without its proof.
  if (first.caller.seal !== undefined && again.caller.seal === undefined) {
    return denied({ missing: ['a result that was sealed is repeated only sealed'], lacksProof: true });
  }
  const before = evaluate(parts, first, first.decisionInputs);
  const otherRun = checkSameRun(parts, before, claimSetsOf(first.decisionInputs.attested), again);
  if (otherRun !== undefined) return otherRun;
  const now = evaluate(parts, again, again.decisionInputs);
  const matched = matchingRules(now);
  return matchingRules(before).every((rule) => matched.includes(rule)) ? undefined : denied(now);
}

/** An approval that is bound to a run's claims gives its result to no other run. `claimSets` are the first run's. */
export function checkSameRun(
  { policy }: StepParts,
  { alternatives = [] }: Decision,
  claimSets: readonly ClaimSet[],
  again: Use,
): Failure | undefined {
  const retry = claimSetsOf(again.decisionInputs.attested);
  for (const { quorum } of alternatives) {
    if (quorum === undefined) continue;
    if (!isSameRun(quorum, policy().approvers.values(), claimSets, retry)) return resultOfAnotherRun();
  }
  return undefined;
}

function matchingRules({ effect, rule, alternatives }: Decision): string[] {
  if (effect === 'deny') return [];
  return alternatives?.map((one) => JSON.stringify(one.rules ?? one.rule)) ?? [rule];
}
