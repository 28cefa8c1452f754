/** Builds and formats the result of `policy explain`, from a running broker or from a policy file alone. */

import type { KeyUseQuery, RuleVerdict } from '../decision.ts';
import { PolicyReplayer, type ReplayedPolicy } from './replay-player.ts';

export interface ExplainedRequest {
  /** `pending` means that the request needs approval. */
  readonly effect: 'allow' | 'deny' | 'pending';
  /** The deciding rule's id, or empty if no rule matched. */
  readonly rule: string;
  readonly policyHash: string;
  readonly considered: readonly RuleVerdict[];
  /** Every reason why the request would fail. The caller would receive the first. Empty if it would succeed. */
  readonly refusals: readonly ExplainedRefusal[];
}

interface ExplainedRefusal {
  /** The error reason that callers see, such as `POLICY_DENIED`. */
  readonly reason: string;
  readonly text: string;
}

/** Explains a request offline. It assumes empty counters and an existing key that supports the request. */
export function explainRequest(policy: ReplayedPolicy, query: KeyUseQuery): ExplainedRequest {
  const { effect, rule, why } = new PolicyReplayer(policy).play(query);
  const reason = effect === 'pending' ? 'APPROVAL_REQUIRED' : 'POLICY_DENIED';
  const { considered, policyHash, missing } = policy.explain(query);
  const text = why === '' ? describeRuleDenial(rule, missing) : why;
  return { effect, rule, policyHash, considered, refusals: effect === 'allow' ? [] : [{ reason, text }] };
}

/** Describes a denial by the rules, before any limit or guard was checked. */
export function describeRuleDenial(rule: string, missing?: readonly string[]): string {
  if (missing !== undefined) return missing.join('; ');
  return rule === '' ? 'no rule allows it' : `the rule ${rule} denies it`;
}

/** The text of the refusal that names a missing key. */
export const NO_SUCH_KEY = 'there is no such key';

/** The caller of `explainText` reports any further rules as omitted. */
export const SHOWN_VERDICTS = 20;

/** @param hasAllRules false if `considered` may omit rules of the policy */
export function explainText(explained: ExplainedRequest, hasAllRules = true): string {
  const [, ...more] = explained.refusals;
  const isEmpty = hasAllRules && explained.effect === 'deny' && explained.considered.length === 0;
  const lines = [
    isEmpty ? 'deny: the policy has no rules' : headline(explained),
    ...more.map((refusal) => `also: ${withReason(refusal)}`),
    `policy ${explained.policyHash}`,
  ];
  const considered = nearestFirst(explained.considered);
  for (const verdict of considered.slice(0, SHOWN_VERDICTS)) {
    const whom = verdict.forSubject === true ? 'for the subject, ' : '';
    lines.push(`  ${verdict.effect.padEnd(5)} ${verdict.rule}  ${whom}${findingOf(verdict)}`);
  }
  return `${lines.join('\n')}\n`;
}

/** Starts the verdict on a rule that reads content which the request's entry does not hold. */
export const NOT_JUDGED = 'cannot be judged';

function findingOf({ matched, missing }: RuleVerdict): string {
  const terms = missing.join('; ');
  if (terms.startsWith(NOT_JUDGED)) return terms;
  const finding = matched ? 'matches' : 'does not match';
  return terms === '' ? finding : `${finding}: ${terms}`;
}

function headline({ effect, rule, refusals: [first] }: ExplainedRequest): string {
  if (effect === 'allow') return `allow, by the rule ${rule}${first ? `, but ${withReason(first)}` : ''}`;
  if (effect === 'pending') return `pending, by the rule ${rule}: ${first?.text}`;
  if (first === undefined || first.text === describeRuleDenial(rule))
    return rule === '' ? 'deny: no rule allows it' : `deny, by the rule ${rule}`;
  return `deny: ${withReason(first)}`;
}

function withReason({ reason, text }: ExplainedRefusal): string {
  return reason === 'POLICY_DENIED' ? text : `${text} (${reason})`;
}

/** Matches the unmet terms that concern a rule's `workloads` and `keys`. */
export const NAME_GAP: RegExp = /^(workload|key|random) /;

/** True if the rule is for other workloads or keys. */
export function isUnrelated({ missing }: RuleVerdict): boolean {
  return missing.some((gap) => NAME_GAP.test(gap));
}

export function nearestFirst(verdicts: readonly RuleVerdict[]): RuleVerdict[] {
  return verdicts.toSorted(
    (a, b) => Number(isUnrelated(a)) - Number(isUnrelated(b)) || distanceFromMatch(a) - distanceFromMatch(b),
  );
}

// Sorts by the number of failed terms, then deny before allow. The sort is stable, so ties keep file order.
function distanceFromMatch(verdict: RuleVerdict): number {
  if (verdict.effect === 'deny' && verdict.matched) return 0;
  return verdict.missing.length * 2 + Number(verdict.effect === 'allow');
}
