/** Explains a logged request. The outcome is the recorded one; replay only supplies each rule's verdict. */

import { isRecord } from '../../broker/base/unknown.ts';
import type { RuleVerdict } from '../decision.ts';
import { describeRuleDenial, type ExplainedRequest, isUnrelated, NAME_GAP, nearestFirst } from './explain.ts';
import { explainRecorded, unjudgedRules } from './missing-content.ts';
import { readRecordedEntry } from './recorded-entry.ts';
import type { ReplayedPolicy } from './replay-player.ts';

type Entry = { readonly [name: string]: unknown };

const NEAREST_RULES = 3;

/**
 * `policy` is the one that the `key-use` entry cites, if it is still stored. Only rules that pass `isVisible` are described.
 * `gap` says why the explanation is incomplete, and is otherwise empty.
 */
export function explainLogged(
  entry: Entry,
  policy: ReplayedPolicy | undefined,
  isVisible: (verdict: RuleVerdict) => boolean,
): ExplainedRequest & { readonly gap: string } {
  const { reason, rule = '', policy: policyHash = '' } = entry as Partial<Record<string, string>>;
  const { verdicts = [], cause, gap = '' } = replay(entry, policy);
  const considered = nearestFirst(verdicts.filter(isVisible));
  const unmet = considered.filter((one) => one.effect === 'allow' && !one.matched && !isUnrelated(one));
  const forOperation = unmet.filter(({ missing }) => !missing[0]?.startsWith('operation '));
  const nearest = (forOperation.length > 0 ? forOperation : unmet)
    .slice(0, NEAREST_RULES)
    .map((one) => `${one.forSubject ? "the subject's " : ''}rule ${one.rule}: ${one.missing.join('; ')}`);
  const byRules = describeRuleDenial(rule, rule === '' && !gap && nearest.length > 0 ? nearest : undefined);
  const recorded = isRecord(entry.detail) ? entry.detail.why : undefined;
  const text = recorded ?? (reason === 'POLICY_DENIED' ? (cause ?? byRules) : 'the request failed');
  return {
    effect: entry.decision === 'allow' ? 'allow' : reason === 'APPROVAL_REQUIRED' ? 'pending' : 'deny',
    rule,
    policyHash,
    considered,
    refusals: reason === undefined ? [] : [{ reason, text: String(text) }],
    gap,
  };
}

/** `cause` is the reason for a denial, if the verdicts do not show it. */
function replay(
  entry: Entry,
  policy: ReplayedPolicy | undefined,
): { verdicts?: readonly RuleVerdict[]; cause?: string | undefined; gap?: string } {
  if (entry.repeats !== undefined) return { gap: `it is a retry: explain entry ${entry.repeats}` };
  if (policy === undefined) return { gap: 'the broker no longer has the policy that decided it' };
  const isLookup = entry.operation === 'get-public-key';
  const recorded = readRecordedEntry({
    ...entry,
    reason: 'POLICY_DENIED',
    ...(isLookup && { operation: 'verify' }),
  });
  if (recorded.kind !== 'request' || recorded.request.isIncomplete)
    return { gap: `this ${entry.operation} entry has no inputs for the rules to evaluate` };
  const { query, identity, isKeyAbsent, rule } = recorded.request;
  const { considered: verdicts, ...decision } = explainRecorded(policy, recorded.request);
  const absent = 'there is no such key or key version';
  if (isLookup) {
    // Any rule for the workload and the key reveals the public key, whatever its other terms.
    const subject = identity?.attested?.onBehalfOf?.subject;
    return {
      cause: policy.usableOperations(query.spiffeId, query.key, subject).length > 0 ? absent : undefined,
      verdicts: verdicts.map((one) => {
        const missing = one.missing.filter((gap) => NAME_GAP.test(gap));
        return { ...one, missing, matched: missing.length === 0 };
      }),
    };
  }
  if (isKeyAbsent) return { verdicts, cause: absent };
  if (unjudgedRules(policy, recorded.request).length > 0) {
    return { verdicts, gap: 'a rule reads content that the entry does not hold' };
  }
  if (decision.effect === 'deny')
    return { verdicts, cause: identity?.attested?.onBehalfOf && decision.missing?.join('; ') };
  // Freezes are the only input of a rule that entries do not record.
  const why = rule === '' ? 'it was frozen' : 'a later check refused the request';
  return { verdicts, cause: `the rule ${decision.rule} matches, but ${why}` };
}
