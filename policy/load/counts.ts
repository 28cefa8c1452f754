/** Lists what a policy counts: each limit, guard and `maxDecryptions`, with the requests that it applies to. */

import { normalSpelling } from '../condition/spelling.ts';
import { isSameZone, periodOf } from '../counting/calendar-period.ts';
import type { Limit } from '../decision.ts';
import { canonical } from '../names/canonical.ts';
import { formatDuration } from '../names/duration.ts';
import { limitName } from '../rule/describe-limit.ts';
import type { Pattern } from '../rule/pattern.ts';
import type { YamlPath } from '../source/source.ts';
import type { LoadedGuard } from '../terms/term.ts';
import type { LoadedPolicy } from './load.ts';
import type { LoadedRule } from './load-rule.ts';

/** An empty list matches everything. */
export interface Requests {
  readonly workloads: readonly Pattern[];
  readonly keys: readonly Pattern[];
  readonly operations: readonly string[];
}

/** A counter or history, with the requests of one rule that uses it. Brokers store this form. */
export interface Count extends Requests, Partial<Pick<Limit, 'by' | 'perMs' | 'calendar'>> {
  /** `Limit.id`, `Guard.id` or the result of `guessCountId`. */
  readonly id: string;
  readonly kind: 'limit' | 'guard' | 'guesses';
  /** What is counted, except for the calendar's zone. */
  readonly measure: string;
  /** The fields that define the measure, as a message quotes them. */
  readonly written: string;
  readonly epoch: number;
  /** The name of a named limit, or else the id of the rule or the `keys` entry. */
  readonly name: string;
  readonly isNamed?: boolean;
}

export interface PolicyCount extends Count {
  readonly path: YamlPath;
  /** The rule's other terms that select requests, in a form to compare. */
  readonly terms: string;
  /** All counts of the rule, including this one. */
  readonly siblings: readonly PolicyCount[];
}

/** What a broker remembers of earlier policies. Times are those of `countsUntil`. */
export interface CountHistory {
  /** It includes those that have expired, which show that a change is a rollback. */
  readonly retired: readonly RetiredCount[];
  readonly links: readonly CountLink[];
  /** A restore freezes the rules whose guards may lack values. */
  readonly frozenRules?: readonly string[];
}

/** A count that a rule gave up, with the requests that it no longer applies to. */
export interface RetiredCount extends Count {
  readonly until: number;
  /** If set, the rule kept the count and added the one with this id, which measures the same and lacks the earlier uses. */
  readonly beside?: string;
}

/** The uses under `from` count for `to` as well. Links are not transitive. */
export interface CountLink {
  readonly to: string;
  readonly from: string;
  readonly until: number;
}

export const FOREVER: number = Number.MAX_SAFE_INTEGER;
/** A window up to this long forgets by itself before anybody has corrected a refused edit. */
const SHORT_WINDOW_MS = 60_000;

const known = new WeakMap<LoadedPolicy, readonly PolicyCount[]>();

export function countsOf(policy: LoadedPolicy): readonly PolicyCount[] {
  return known.getOrInsertComputed(policy, () => [
    ...policy.rules.flatMap(countsOfRule),
    ...policy.keys.flatMap(countsOfKeys),
  ]);
}

export function guessCountId({ entry, epoch }: { readonly entry: string; readonly epoch: number }): string {
  return `${entry}/${epoch}`;
}

/** True if a use under one is a use under the other. */
export function measuresSame(a: Count, b: Count): boolean {
  if (a.measure !== b.measure) return false;
  if (a.calendar === undefined || b.calendar === undefined) return true;
  return isSameZone(a.calendar.zone, b.calendar.zone);
}

export function isShortWindow({ perMs = FOREVER }: Count): boolean {
  return perMs <= SHORT_WINDOW_MS;
}

/** Returns when a use at `now` stops counting. Times are Unix milliseconds. */
export function countsUntil({ perMs, calendar }: Count, now: number): number {
  if (calendar !== undefined) return periodOf(calendar, now).endsAt;
  return perMs === undefined ? FOREVER : Math.ceil(now) + perMs;
}

function countsOfRule(rule: LoadedRule): PolicyCount[] {
  if (rule.dynamic === undefined) return [];
  const { limits, guards, quorum: _quorum, ...selecting } = rule.dynamic;
  if (limits.length + guards.length === 0) return [];
  const { index, workloads, keys, operations, algorithms } = rule;
  const siblings: PolicyCount[] = [];
  const common = { workloads, keys, operations, terms: canonical([algorithms, selecting]), siblings };
  for (const [i, limit] of limits.entries()) {
    const path = limit.name === undefined ? ['rules', index, 'limits', i] : ['limits', limit.name];
    siblings.push({ ...countOfLimit(limit), ...common, path });
  }
  for (const [i, guard] of guards.entries()) {
    siblings.push({ ...countOfGuard(guard), ...common, name: rule.id, path: ['rules', index, 'guards', i] });
  }
  return siblings;
}

function countOfLimit(limit: Limit): Omit<Count, keyof Requests> {
  const { id, by, unit, perMs, calendar, epoch = 1 } = limit;
  const per = calendar?.unit ?? (perMs === undefined ? 'life' : formatDuration(perMs));
  const measure = `by: ${by}, unit: ${unit}, per: ${per}`;
  const written = calendar === undefined ? measure : `${measure}, zone: ${calendar.zone}`;
  const isNamed = limit.name !== undefined;
  return { id, kind: 'limit', measure, written, epoch, name: limitName(limit), isNamed, by, perMs, calendar };
}

function countOfGuard({
  id,
  kind,
  expression,
  epoch = 1,
}: LoadedGuard): Omit<Count, keyof Requests | 'name'> {
  const measure = `${kind} ${normalSpelling(expression)}`;
  return { id, kind: 'guard', measure, written: `${kind}: ${expression}`, epoch };
}

function countsOfKeys({ id, keys, guessLimit }: LoadedPolicy['keys'][number], index: number): PolicyCount[] {
  if (guessLimit === undefined) return [];
  const { epoch } = guessLimit;
  const count = {
    id: guessCountId(guessLimit),
    kind: 'guesses',
    measure: 'guesses',
    epoch,
    name: id,
  } as const;
  const requests = { workloads: [], keys, operations: [] };
  const written = `decryptionEpoch: ${epoch}`;
  return [{ ...count, ...requests, written, path: ['keys', index], terms: '', siblings: [] }];
}
