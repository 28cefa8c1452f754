/** What would become of one request and why, for people: by the broker, or by a policy file alone. */

import type { KeyUseQuestion, RuleVerdict } from '../decision.ts';
import { PolicyPlayer, type ReplayedPolicy } from './replay-player.ts';

export interface ExplainedRequest {
  /** `pending`: allowed once people have agreed. */
  readonly effect: 'allow' | 'deny' | 'pending';
  /** The deciding rule; empty: none. */
  readonly rule: string;
  readonly policyHash: string;
  readonly considered: readonly RuleVerdict[];
  /** Everything that keeps it back; the first is what its caller would be told. Empty: it would be done. */
  readonly refusals: readonly ExplainedRefusal[];
}

interface ExplainedRefusal {
  /** `POLICY_DENIED`, as callers see it. */
  readonly reason: string;
  readonly text: string;
}

/** Of a policy alone: as a broker decides that has just started, with a key that exists and is as the request needs it. */
export function explainRequest(policy: ReplayedPolicy, question: KeyUseQuestion): ExplainedRequest {
  const { effect, rule, why } = new PolicyPlayer(policy).play(question);
  const reason = effect === 'pending' ? 'APPROVAL_REQUIRED' : 'POLICY_DENIED';
  const { considered, policyHash, missing } = policy.explain(question);
  const text = why === '' ? deniedWords(rule, missing) : why;
  return { effect, rule, policyHash, considered, refusals: effect === 'allow' ? [] : [{ reason, text }] };
}

/** By the rules: nothing else was looked at. */
export function deniedWords(rule: string, missing?: readonly string[]): string {
  if (missing !== undefined) return missing.join('; ');
  return rule === '' ? 'no rule allows it' : `the rule ${rule} denies it`;
}

/** Verdicts shown one by one; the others are counted. */
const SHOWN_VERDICTS = 20;

/** For a terminal: what was decided, what keeps it back, and how near the rules came. */
export function explainText(explained: ExplainedRequest): string {
  const [, ...more] = explained.refusals;
  const lines = [
    headline(explained),
    ...more.map((refusal) => `also: ${withReason(refusal)}`),
    `policy ${explained.policyHash}`,
  ];
  const considered = explained.considered.toSorted((a, b) => nearness(a) - nearness(b));
  for (const verdict of considered.slice(0, SHOWN_VERDICTS)) {
    const missing = verdict.missing.join('; ');
    const left = missing === '' ? '' : `: ${missing}`;
    const finding = verdict.matched ? `matches${left}` : `does not match${left}`;
    const whom = verdict.forSubject === true ? 'for the subject, ' : '';
    lines.push(`  ${verdict.effect.padEnd(5)} ${verdict.rule}  ${whom}${finding}`);
  }
  const rest = considered.length - SHOWN_VERDICTS;
  if (rest > 0) lines.push(`  and ${rest} more ${rest === 1 ? 'rule' : 'rules'}, further from matching`);
  return `${lines.join('\n')}\n`;
}

function headline({ effect, rule, considered, refusals: [first] }: ExplainedRequest): string {
  if (effect === 'allow') return `allow, by the rule ${rule}`;
  if (effect === 'pending') return `pending, by the rule ${rule}: ${first?.text}`;
  if (considered.length === 0) return 'deny: the policy has no rules';
  if (first === undefined || first.text === deniedWords(rule))
    return rule === '' ? 'deny: no rule allows it' : `deny, by the rule ${rule}`;
  return `deny: ${withReason(first)}`;
}

function withReason({ reason, text }: ExplainedRefusal): string {
  return reason === 'POLICY_DENIED' ? text : `${text} (${reason})`;
}

// The deciding kind first, then by how much was missing; sorting is stable, so the file's order holds otherwise.
function nearness(verdict: RuleVerdict): number {
  return verdict.missing.length * 2 + Number(verdict.effect === 'allow');
}
