/** Authorises and audits a retry that gets a cached result. */

import type { Decision } from '../../../policy/decision.ts';
import { hostOfPeer } from '../../../policy/names/peer-address.ts';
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
import { decide, evaluate } from './decide.ts';
import type { StepParts } from './parts.ts';
import { recheck } from './recheck.ts';
import { refuse } from './refuse.ts';

const NEEDS_APPROVAL_HERE =
  'this result was released to another address, and yours needs an approval or emergency access: send a new request_id';
const UNMET_FIRST_RULE =
  'this result was released to another address, under a rule that your identity does not meet: send a new request_id';

/**
 * Returns the handle through which the response cache repeats a result.
 * @param leafIndex undefined for an unaudited use
 * @param rule the rule that released the result
 */
export function repeatableResult(
  parts: StepParts,
  permitted: Permitted,
  leafIndex: number | undefined,
  rule: string,
): RepeatableResult {
  const { request } = permitted.call;
  const repeats = leafIndex === undefined ? undefined : (request?.earlier?.leafIndex ?? leafIndex);
  const snapshot = parts.snapshots.of(permitted);
  return new CachedUse(parts.authoriseRetry, snapshot, permitted.decisionInputs, request?.id, repeats, rule);
}

/** A cached result is returned only if this caller may still make the request, and is audited. @throws Failure */
export async function authoriseRetry(
  parts: StepParts,
  { before, request, repeats, rule }: CachedUse,
  from: Caller,
  call: Call,
): Promise<void> {
  const caller = forArtefact(from, before.decisionInputs);
  const { evidence, attested, svidIssuedAt, isProven } = identityFacts(caller);
  const peerAddress = hostOfPeer(caller.peer);
  const decisionInputs = {
    ...before.decisionInputs,
    evidence,
    attested,
    svidIssuedAt,
    isProven,
    peerAddress,
  };
  const again: Permitted = { ...before, caller, call, decisionInputs };
  const decision = decideRetry(parts, before, again, rule);
  if (decision instanceof Refused) throw await refuse(parts, decision);
  if (repeats === undefined) return;
  const inputs = decisionInputs.encryption && { encryption: decisionInputs.encryption };
  await auditRepeat(parts, again, decision, { version: before.version?.version, repeats, request, inputs });
}

function decideRetry(
  parts: StepParts,
  first: Omit<Use, 'call'>,
  again: Permitted,
  releasedUnder: string,
): Decision | Refused {
  const hasMoved = again.decisionInputs.peerAddress !== first.decisionInputs.peerAddress;
  // A decision names its first rule, which may have had no capacity.
  const decision = hasMoved
    ? decideAtNewAddress(parts, first, again, releasedUnder)
    : { ...again.decision, rule: releasedUnder };
  if (decision instanceof Refused) return decision;
  const change =
    checkRetryIdentity(parts, first, again) ??
    recheck(parts, again, new EmptyReservation(again.decision.rule, undefined), 'released');
  return change instanceof Failure ? new Refused(again, change, decision) : decision;
}

/** Returns the decision for the retry's own address. Its `rule` may differ from the first try's, as between zones. */
function decideAtNewAddress(
  parts: StepParts,
  first: Omit<Use, 'call'>,
  again: Use,
  releasedUnder: string,
): Decision | Refused {
  const invalid = parts.callerValidator.rejectionReason(again.caller);
  if (invalid !== undefined) return new Refused(again, invalid);
  const refusals: Refused[] = [];
  const decision = decide(parts, again, (refused) => void refusals.push(refused));
  if (refusals[0] !== undefined) return refusals[0];
  const otherRun = checkSameRun(parts, decision, claimSetsOf(first.decisionInputs.attested), again);
  if (otherRun !== undefined) return new Refused(again, otherRun, decision);
  const rule = ruleForRepeat(decision, releasedUnder);
  if (rule === undefined) return new Refused(again, denied({ missing: [NEEDS_APPROVAL_HERE] }), decision);
  return { ...decision, rule };
}

/**
 * Returns a rule of an allowing decision under which a result can be repeated: the rule that released it, or one that
 * involves no approvers and announces no emergency.
 */
export function ruleForRepeat(
  { rule, alternatives }: Decision,
  releasedUnder: string | undefined,
): string | undefined {
  if (alternatives === undefined) return rule;
  if (alternatives.some((one) => one.rule === releasedUnder)) return releasedUnder;
  return alternatives.find(({ quorum, isBreakGlass }) => quorum === undefined && !isBreakGlass)?.rule;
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
 * rule that matched the original must match the retry's identity. Both are evaluated at the original's address.
 */
function checkRetryIdentity(parts: StepParts, first: Omit<Use, 'call'>, again: Use): Failure | undefined {
  // This applies whatever the rules require: the gateway has seen the request and could replay it without its proof.
  if (first.caller.seal !== undefined && again.caller.seal === undefined) {
    return denied({ missing: ['a result that was sealed is repeated only sealed'], lacksProof: true });
  }
  const before = evaluate(parts, first, first.decisionInputs);
  const otherRun = checkSameRun(parts, before, claimSetsOf(first.decisionInputs.attested), again);
  if (otherRun !== undefined) return otherRun;
  const now = evaluate(parts, again, {
    ...again.decisionInputs,
    peerAddress: first.decisionInputs.peerAddress,
  });
  const matched = matchingRules(now);
  if (matchingRules(before).every((rule) => matched.includes(rule))) return undefined;
  const hasMoved = again.decisionInputs.peerAddress !== first.decisionInputs.peerAddress;
  // `now.missing` can name the original's address.
  return denied(hasMoved && now.missing !== undefined ? { ...now, missing: [UNMET_FIRST_RULE] } : now);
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
