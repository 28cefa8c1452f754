/** Computes an upper bound on the key use that a stolen workload identity permits during a period. */

import { periodOf } from '../counting/calendar-period.ts';
import { burstOf } from '../counting/smooth-window.ts';
import type { Limit, LimitCalendar } from '../decision.ts';
import type { LoadedRule } from '../load/load-rule.ts';
import type { Operation } from '../operations.ts';
import { describeAlternatives } from '../rule/alternatives.ts';
import { describeQuorum } from '../rule/describe-quorum.ts';
import { isOpenAtInstant } from '../rule/windows.ts';
import { enforcedInDryRun } from '../terms/dry-run.ts';
import { deniesByRequest, describeTerms } from '../terms/rule-terms.ts';
import type { Permission } from './permissions.ts';

/** An interval in Unix milliseconds. `to` is exclusive. */
export interface Period {
  readonly from: number;
  readonly to: number;
}

interface Reach {
  readonly key: string;
  readonly operation: Operation;
  readonly rule: string;
  /** The time in the period during which the rule is open and no purely time-based deny rule matches. */
  readonly openMs: number;
  /** Absent if unlimited. Assumes that the counters are empty at the start. */
  readonly maxCalls?: number | undefined;
  readonly maxBytes?: number | undefined;
  readonly quorum: string;
  /** Descriptions of the rule's other requirements. The bounds assume that the attacker meets all of them. */
  readonly terms: readonly string[];
}

const MINUTE_MS = 60_000;

export function maxUseOfPermission(permission: Permission, period: Period): Reach {
  const { key, operation, rule, denies, onlyRecords, holders } = permission;
  const open = openIntervals(permission, period);
  const spanMs = (open.at(-1)?.to ?? 0) - (open[0]?.from ?? 0);
  const maxUsage = (limit: Limit): number =>
    limit.calendar === undefined
      ? maxUsageWithin(limit, spanMs)
      : limit.max * countPeriods(limit.calendar, open);
  const isObserved = !onlyRecords && (rule.dynamic?.observeUntil ?? 0) > period.from;
  const enforced = isObserved && rule.dynamic ? enforcedInDryRun(rule.dynamic) : rule.dynamic;
  const most = (unit: Limit['unit']): number | undefined => {
    // Ignore limits by subject: the attacker gets a separate counter for each stolen subject JWT.
    const limits = (enforced?.limits ?? []).filter((limit) => limit.unit === unit && limit.by !== 'subject');
    if (open.length === 0) return 0;
    return limits.length === 0 ? undefined : Math.min(...limits.map(maxUsage));
  };
  const conditional = new Set(denies.flat().filter(({ dynamic }) => deniesByRequest(dynamic)));
  return {
    key,
    operation,
    rule: rule.id,
    openMs: open.reduce((sum, { from, to }) => sum + to - from, 0),
    maxCalls: most('calls'),
    maxBytes: most('bytes'),
    quorum: enforced?.quorum === undefined ? '' : describeQuorum(enforced.quorum),
    terms: [
      ...(isObserved ? ['the rule is a dry run and enforces only its constraints on content'] : []),
      ...(enforced === undefined ? [] : describeTerms(enforced, { operation, maxUsage })),
      ...describeAlternatives(rule),
      ...holders.map(({ id }) => `the terms of ${id}, where that rule covers the request`),
      ...[...conditional].map(({ id }) => `unless ${id} denies it`),
    ],
  };
}

function openIntervals({ rule: { dynamic }, denies, onlyRecords }: Permission, period: Period): Period[] {
  const parts = [dynamic, ...denies.flat().map((deny) => deny.dynamic)].filter((part) => part !== undefined);
  const edges = parts.flatMap(({ schedule, observeUntil }) => [
    schedule.notBefore ?? 0,
    schedule.notAfter ?? 0,
    observeUntil ?? 0,
  ]);
  // Windows open and close on whole minutes.
  if (parts.some(({ schedule }) => schedule.windows.length > 0))
    for (let at = period.from - (period.from % MINUTE_MS); at < period.to; at += MINUTE_MS) edges.push(at);
  const starts = [period.from, ...edges.filter((at) => period.from < at && at < period.to)].sort(
    (a, b) => a - b,
  );
  const allows = (at: number): boolean =>
    dynamic === undefined ||
    (at < (dynamic.observeUntil ?? 0) ? !onlyRecords : isOpenAtInstant(dynamic.schedule, at));
  const certain = denies.map((rules) => rules.filter((deny) => !deniesByRequest(deny.dynamic)));
  const closes = ({ dynamic: deny }: LoadedRule, at: number): boolean =>
    deny === undefined || isOpenAtInstant(deny.schedule, at);
  return starts
    .map((from, i) => ({ from, to: starts[i + 1] ?? period.to }))
    .filter(({ from }) => allows(from) && certain.some((rules) => !rules.some((deny) => closes(deny, from))));
}

/** Counts the periods of the calendar in which the rule is open at some time. */
function countPeriods(calendar: LimitCalendar, open: readonly Period[]): number {
  const names = new Set<string>();
  for (const { from, to } of open) {
    for (let at = from; at < to; at = periodOf(calendar, at).endsAt) names.add(periodOf(calendar, at).name);
  }
  return names.size;
}

/** Returns the most that a limit admits in `spanMs`, from the guarantee of `SmoothWindow`. */
function maxUsageWithin(limit: Limit, spanMs: number): number {
  const { max, perMs } = limit;
  if (perMs === undefined) return max;
  const smooth = max * Math.ceil(spanMs / perMs);
  const burst = burstOf(limit);
  return burst === undefined ? smooth : Math.min(smooth, burst + Math.floor((max * spanMs) / perMs));
}
