/** Finds the uses without approval of each key that needed approval at any time in a period. */

import { OPERATIONS, operationsReturning } from '../../../../policy/operations.ts';
import { type Gap, unreadGap } from '../../../audit/history/verdict.ts';
import type { Filter } from '../../../audit/query/filter.ts';
import { withoutRejections } from '../../../audit/query/rejections.ts';
import type { Citation } from '../../../incident/impact/report.ts';
import type { ClosedPeriod } from '../../document/activity.ts';
import { formatCount } from '../../document/format.ts';
import { someOf } from '../../shared/lists.ts';
import { AccessTimeline } from '../access-history/timeline.ts';
import { byTime, citationOf, countsOf, type Logs } from '../log-records.ts';
import type { ReadPolicy } from '../stored-policy.ts';
import { guardsOperation, type PolicyQuorums, QuorumHistory, rulesOnKey } from './quorum-history.ts';

/** Why a use passed without approval. */
export const CAUSES = {
  'no-quorum': 'no rule asked for approval at that time',
  'other-rule': 'another rule allowed it beside the quorum',
  emergency: 'an emergency rule allowed it',
  unknown: 'its policy could not be read',
  'other-operation': 'only other operations of the key needed approval',
} as const;

/** The uses in one log that agree in workload, operation, key and cause. It cites the first. */
export interface UnapprovedUse extends Citation {
  readonly workload: string;
  readonly operation: string;
  readonly key: string;
  readonly cause: keyof typeof CAUSES;
  /** The rules that allowed the uses. */
  readonly rules: readonly string[];
  /** The rules that asked for approval at some time in the period. */
  readonly quorumRules: readonly string[];
  readonly count: number;
  readonly lastAt: string;
}

interface UnapprovedUses {
  /** Oldest first. */
  readonly unapprovedUses: UnapprovedUse[];
  /** The hashes of the period's policies that could not be read. Their quorums may add further uses. */
  readonly unreadPolicies: string[];
}

type Group = Awaited<ReturnType<typeof groupsOf>>[number];

const VERDICTS = operationsReturning('verdict');
/** A cached retry is not `performed`. No rule governs what the broker signs for itself, such as a CRL. */
const RELEASING: Filter = withoutRejections({
  kind: 'key-use',
  decision: 'allow',
  performed: ['yes', 'unknown'],
  operation: OPERATIONS.filter((operation) => !VERDICTS.has(operation)),
  not: { workload: 'lastmile' },
});
const MAX_KEYS_IN_FILTER = 50;

export async function unapprovedUsesOf(
  logs: Logs,
  period: ClosedPeriod,
  read: ReadPolicy,
): Promise<UnapprovedUses> {
  const releasing = { ...RELEASING, ...period };
  const used = new Set((await countsOf(logs, releasing, 'key')).map(({ key }) => key).filter(Boolean));
  if (used.size === 0) return { unapprovedUses: [], unreadPolicies: [] };
  const history = new QuorumHistory(read, period);
  for (const hash of await policiesIn(logs, period)) await history.of(hash);
  const { rules } = history;
  const guarded = [...used].filter((key) => rulesOnKey(rules, key).length > 0);
  const uses: UnapprovedUse[] = [];
  for (const group of await groupsOf(logs, releasing, guarded)) {
    const { origin, firstLeaf: leaf, firstAt: time, workload, operation, key, count, lastAt } = group;
    const onKey = rulesOnKey(rules, key);
    const onOperation = onKey.filter((rule) => guardsOperation(rule, operation));
    const isGuarded = onOperation.length > 0;
    const cause = isGuarded ? causeOf(group, await history.of(group.policy)) : 'other-operation';
    const quorumRules = [...new Set((isGuarded ? onOperation : onKey).map(({ id }) => id))];
    const citation = citationOf({ origin, leaf, time });
    uses.push({
      ...citation,
      workload,
      operation,
      key,
      cause,
      rules: group.rules,
      quorumRules,
      count,
      lastAt,
    });
  }
  return { unapprovedUses: merged(uses.sort(byTime)), unreadPolicies: history.unread };
}

/** False if only other operations of its key needed approval. */
export function neededApproval({ cause }: UnapprovedUse): boolean {
  return cause !== 'other-operation';
}

export function unreadPolicyGaps({ unreadPolicies }: UnapprovedUses): Gap[] {
  if (unreadPolicies.length === 0) return [];
  const hashes = someOf(unreadPolicies, 1);
  return [
    unreadGap(
      `uses without approval may be missing: reading the period's policy ${hashes} needs an unscoped role and a broker that enforced it`,
    ),
  ];
}

export function useText({ key, workload, operation, count, cause }: UnapprovedUse): string {
  return `${key} by ${workload} (${operation}, ${usesText(count)}: ${CAUSES[cause]})`;
}

export function usesText(count: number): string {
  return count === 1 ? '1 use' : `${formatCount(count)} uses`;
}

async function policiesIn(logs: Logs, period: ClosedPeriod): Promise<Set<string>> {
  const timeline = await AccessTimeline.read(logs);
  const spans = timeline.policiesIn(period);
  const replaced = timeline.stepsIn(period).map(({ before }) => before.policy ?? '');
  // Only the requests name the policy of a member that lags behind, or from before the first activation that was read.
  const cited = await countsOf(logs, { kind: 'key-use', ...period }, 'policy');
  return new Set([...[...spans, ...cited].map(({ policy }) => policy), ...replaced].filter(Boolean));
}

/** Counts twice, because a use that several rules allowed is in the group of each rule. */
async function groupsOf(logs: Logs, releasing: Filter, keys: readonly string[]) {
  if (keys.length === 0) return [];
  const filter = { ...releasing, approval: '', key: keys.length > MAX_KEYS_IN_FILTER ? undefined : keys };
  const by = ['workload', 'operation', 'key', 'policy'] as const;
  const wanted = new Set(keys);
  const groups = (await countsOf(logs, filter, ...by)).filter(({ key }) => wanted.has(key));
  if (groups.length === 0) return [];
  const idOf = (group: (typeof groups)[number]) =>
    JSON.stringify([group.origin, by.map((name) => group[name])]);
  const byRule = Map.groupBy(await countsOf(logs, filter, ...by, 'rule'), idOf);
  return groups.map((group) => ({ ...group, rules: byRule.get(idOf(group))?.map(({ rule }) => rule) ?? [] }));
}

function causeOf({ key, operation, rules }: Group, then: PolicyQuorums | undefined): UnapprovedUse['cause'] {
  if (then === undefined) return 'unknown';
  if (rules.every((rule) => then.emergencyRules.has(rule))) return 'emergency';
  const hadQuorum = rulesOnKey(then.quorums, key).some((rule) => guardsOperation(rule, operation));
  return hadQuorum ? 'other-rule' : 'no-quorum';
}

/** Joins the uses that differ only in their policy. Takes and returns them oldest first. */
function merged(uses: readonly UnapprovedUse[]): UnapprovedUse[] {
  const joined = new Map<string, UnapprovedUse>();
  for (const use of uses) {
    const id = JSON.stringify([use.origin, use.workload, use.operation, use.key, use.cause]);
    const first = joined.get(id) ?? { ...use, count: 0 };
    const rules = [...new Set([...first.rules, ...use.rules])].sort();
    const [, lastAt = use.lastAt] = [first.lastAt, use.lastAt].sort();
    joined.set(id, { ...first, rules, count: first.count + use.count, lastAt });
  }
  return [...joined.values()];
}
