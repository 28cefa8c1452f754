/** Finds the rules that cannot be judged on a recorded request, because they read content that its entry lacks. */

import type { ContentRead, ContentReader, ExplainedDecision, RuleVerdict } from '../decision.ts';
import { FACTS_TYPE } from '../operations.ts';
import { isUnrelated, NOT_JUDGED } from './explain.ts';
import { lacks } from './recorded-content.ts';
import type { RecordedRequest } from './recorded-entry.ts';
import type { ReplayedPolicy } from './replay-player.ts';

export interface UnjudgedRule extends Pick<ContentReader, 'rule' | 'mayApply'> {
  /** The first missing field that the rule reads, such as `request.jwt.scope`. */
  readonly field: string;
}

/** Matches the unmet terms that depend on more than an entry's fixed fields. */
const GAP_ON_CONTENT = /^(dry run: )?(condition |guard |jwt has a claim|dsse subjects)|statement/;

/** Returns the rules that keep the request's outcome from being known. If there are none, `decide` is right. */
export function unjudgedRules(policy: ReplayedPolicy, request: RecordedRequest): UnjudgedRule[] {
  const unjudged = lackingReaders(policy, request).filter(({ mayApply }) => mayApply);
  if (unjudged.length === 0) return [];
  const { spiffeId, key, operation } = request.query;
  // No content changes a denial without conditions, or the absence of an allow rule.
  return policy.usableOperations(spiffeId, key).includes(operation) ? unjudged : [];
}

/** Like `policy.explain`, but no verdict rests on content that the entry lacks. */
export function explainRecorded(policy: ReplayedPolicy, request: RecordedRequest): ExplainedDecision {
  const explained = policy.explain(request.query);
  const lacking = new Map(lackingReaders(policy, request).map((reader) => [reader.rule, reader]));
  const corrected = (verdict: RuleVerdict): RuleVerdict => {
    const reader = lacking.get(verdict.rule);
    if (reader === undefined || isUnrelated(verdict)) return verdict;
    if (!reader.mayApply) {
      return { ...verdict, missing: verdict.missing.filter((gap) => !GAP_ON_CONTENT.test(gap)) };
    }
    return { ...verdict, matched: false, missing: [`${NOT_JUDGED}: the entry lacks ${reader.field}`] };
  };
  return { ...explained, considered: explained.considered.map(corrected) };
}

function lackingReaders(policy: ReplayedPolicy, { query, marked }: RecordedRequest): UnjudgedRule[] {
  if (marked === undefined) return [];
  const root = `request.${FACTS_TYPE[query.operation]}`;
  return policy.contentReaders(query).flatMap(({ rule, reads, mayApply }) => {
    const missing = reads.find((read) => lacks(marked, read));
    return missing === undefined ? [] : [{ rule, mayApply, field: fieldName(root, missing) }];
  });
}

function fieldName(root: string, { path }: ContentRead): string {
  return [root, ...path.map((step) => (typeof step === 'string' ? step : '*'))].join('.');
}
