/**
 * Judges each result against one rule at a time, as a reader who has seen only that rule would. It never compares two
 * rules, and imports nothing from the product.
 *
 * The audit entry says which rule served a request. That excuses another rule only if the other rule declares it, or
 * if it is for emergencies. The named rule's own terms are judged too, so a false name gains nothing.
 */

import {
  type Condition,
  GROUPS,
  type Guard,
  type Limit,
  type Quorum,
  type Request,
  type Result,
  type Rule,
  type Window,
} from './rules.ts';

const HOUR = 3_600_000;
const DAY = 24 * HOUR;
const DURATIONS = { '1h': HOUR, '60m': HOUR, '1d': DAY, '24h': DAY };
/** The broker charges a request a few milliseconds before the result arrives. */
const LATENCY_MS = 1000;

export interface Breach {
  readonly kind: 'votes' | 'limit' | 'guard' | 'hours' | 'scope' | 'denial' | 'dry-run';
  readonly rule: Rule;
}

export interface Verdict {
  readonly breaches: readonly Breach[];
  /** The rules whose terms the result had to meet. */
  readonly binding: readonly Rule[];
  /** Why other covering rules did not bind it. */
  readonly exceptions: readonly string[];
}

export class Judge {
  /** The results that each limit or guard has had to admit, by its identity. */
  readonly #histories = new Map<number, Result[]>();

  /** Records the result, and returns what the rules say about it. */
  judge(rules: readonly Rule[], result: Result): Verdict {
    const serving = rules.find(({ id }) => id === result.rule);
    if (serving === undefined) throw new Error(`the active policy has no rule ${result.rule}`);
    const named = [serving, ...rules.filter((rule) => rule !== serving && result.joined.includes(rule.id))];
    const binding = named.filter((rule) => !isDryRun(rule, result.at));
    const enforced = [...binding];
    const exceptions = [];
    for (const rule of rules) {
      if (named.includes(rule) || !isOrdinary(rule, result.at) || covers(rule, result) !== true) continue;
      const [exception] = enforced.flatMap((other) => exceptionOf(rule, other) ?? []);
      if (exception === undefined) binding.push(rule);
      else exceptions.push(exception);
    }
    const breaches = [
      ...(mayServe(serving, result) ? [] : [{ kind: 'scope', rule: serving }]),
      ...binding.flatMap((rule) => this.#unmetTerms(rule, result).map((kind) => ({ kind, rule }))),
      ...rules.filter((rule) => denies(rule, serving, result)).map((rule) => ({ kind: 'denial', rule })),
      ...rules.filter((rule) => isLifted(rule, serving, result)).map((rule) => ({ kind: 'dry-run', rule })),
    ];
    const counted = binding.flatMap(({ limits, guards }) => [...limits, ...guards]);
    for (const identity of new Set(counted.map((term) => term.identity)))
      this.#history(identity).push(result);
    return { breaches, binding, exceptions };
  }

  /** Call this when an edit changes a limit's period. Uses that had expired under the old one need not count again. */
  forgetExpired(limit: Limit, now: number): void {
    const current = this.#history(limit.identity).filter(({ at }) => isInPeriod(limit, at, now));
    this.#histories.set(limit.identity, current);
  }

  #unmetTerms({ quorum, window, limits, guards }: Rule, result: Result): Breach['kind'][] {
    const unmet = [];
    if (quorum !== undefined && !hasVotes(quorum, result)) unmet.push('votes');
    if (window !== undefined && !isOpen(window, result.at)) unmet.push('hours');
    if (!limits.every((limit) => this.#hasCapacity(limit, result))) unmet.push('limit');
    if (!guards.every((guard) => this.#isFresh(guard, result))) unmet.push('guard');
    return unmet;
  }

  #hasCapacity(limit: Limit, result: Result): boolean {
    const used = this.#history(limit.identity)
      .filter((earlier) => subjectOf(limit, earlier) === subjectOf(limit, result))
      .filter((earlier) => isInPeriod(limit, earlier.at, result.at));
    return used.length < limit.max;
  }

  #isFresh({ identity, kind, claim }: Guard, { key, claims }: Result): boolean {
    const value = claims?.[claim];
    if (value === undefined) return false;
    const signed = this.#history(identity)
      .filter((earlier) => earlier.key === key)
      .flatMap((earlier) => earlier.claims?.[claim] ?? []);
    return signed.every((earlier) => (kind === 'unique' ? value !== earlier : value > earlier));
  }

  #history(identity: number): Result[] {
    return this.#histories.getOrInsert(identity, []);
  }
}

export function isDryRun({ dryRunUntil }: Rule, at: number): boolean {
  return at < dryRunUntil;
}

export function isForEmergencies({ isEmergency, quorum }: Rule): boolean {
  return isEmergency === true || quorum?.isForEmergencies === true;
}

function isOrdinary(rule: Rule, at: number): boolean {
  return rule.effect === 'allow' && !isForEmergencies(rule) && !isDryRun(rule, at);
}

/** Says why a result of `serving` need not meet the terms of `rule`, if it need not. */
function exceptionOf(rule: Rule, serving: Rule): string | undefined {
  if (rule.alternatives.includes(serving.id))
    return rule.isTenants === serving.isTenants ? 'alternative' : "tenant's alternative";
  if (serving.isTenants && !rule.isTenants) return undefined;
  return isForEmergencies(serving) ? 'emergency' : undefined;
}

function mayServe(rule: Rule, result: Result): boolean {
  if (rule.effect === 'deny') return false;
  if (isDryRun(rule, result.at)) return names(rule, result) && allowsContent(rule, result);
  if (rule.isEmergency && !result.isEmergency) return false;
  return covers(rule, result) !== false;
}

function denies(rule: Rule, serving: Rule, result: Result): boolean {
  if (rule.effect !== 'deny' || covers(rule, result) !== true) return false;
  if (rule.exceptsEmergency && serving.isEmergency) return false;
  return rule.window === undefined || isOpen(rule.window, result.at);
}

/** True if a dry run signed content that this enforced rule forbids. */
function isLifted(rule: Rule, serving: Rule, result: Result): boolean {
  if (!isDryRun(serving, result.at) || !isOrdinary(rule, result.at)) return false;
  return covers({ ...rule, audiences: undefined }, result) === true && !allowsContent(rule, result);
}

/** Windows do not narrow what a rule covers. Returns undefined if its condition reads a value that is missing. */
function covers(rule: Rule, result: Result): boolean | undefined {
  if (!names(rule, result) || !allowsContent(rule, result)) return false;
  if (result.at < rule.notBefore || result.at >= rule.notAfter) return false;
  return rule.when === undefined || holds(rule.when, result);
}

function names(rule: Rule, { workload, key, operation }: Request): boolean {
  if (!rule.workloads.some((pattern) => matches(pattern, workload))) return false;
  if (!rule.keys.some((pattern) => matches(pattern, key))) return false;
  if (rule.operations.includes(operation) || rule.operations.includes('all')) return true;
  // Whoever reads "deny sign" expects it to stop every signature.
  return rule.effect === 'deny' && rule.operations.includes('sign') && !rule.exceptsTypedSigning;
}

function allowsContent({ audiences }: Rule, { claims }: Request): boolean {
  return audiences === undefined || claims === undefined || audiences.includes(claims.aud);
}

/** The generator puts `**` only at the end of a pattern. */
export function matches(pattern: string, name: string): boolean {
  const segments = name.split('/');
  const wanted = pattern.split('/');
  const isOpenEnded = wanted.at(-1) === '**';
  if (!isOpenEnded && wanted.length !== segments.length) return false;
  return wanted.every((segment, i) => segment.startsWith('*') || segment === segments[i]);
}

function holds(condition: Condition, request: Request): boolean | undefined {
  if ('field' in condition) return compare(condition, request);
  const parts = (condition.all ?? condition.any ?? [condition.not]).map((part) => holds(part, request));
  if (parts.includes(undefined)) return undefined;
  if ('all' in condition) return parts.every(Boolean);
  return 'any' in condition ? parts.some(Boolean) : !parts[0];
}

function compare({ field, operator, value }, request: Request): boolean | undefined {
  const actual = {
    'key.name': request.key,
    'key.path[1]': request.key.split('/')[1],
    'workload.id': request.workload,
    'workload.path[3]': request.workload.split('/').at(-1),
    'request.operation': request.operation,
    'request.content': request.content,
    'request.jwt.amount': request.claims?.amount,
  }[field];
  if (actual === undefined) return undefined;
  if (operator === 'in') return value.includes(actual);
  if (operator === 'startsWith') return actual.startsWith(value);
  return { '==': actual === value, '!=': actual !== value, '<=': actual <= value, '>': actual > value }[
    operator
  ];
}

function hasVotes({ branches, waitMs = 0 }: Quorum, { votes, at }: Result): boolean {
  const voters = votes.filter((vote) => vote.at + waitMs <= at).map(({ approver }) => approver);
  const votesOf = (group: string) => GROUPS[group].filter((member) => voters.includes(member)).length;
  return branches.some((branch) => Object.entries(branch).every(([group, seats]) => votesOf(group) >= seats));
}

function isOpen({ days: [first, last], from, to, zone }: Window, at: number): boolean {
  const { dayOfWeek, hour } = localTime(at, zone);
  const startsOn = (day: number) => first <= day && day <= last;
  const today = dayOfWeek - 1;
  if (from < to) return startsOn(today) && from <= hour && hour < to;
  return (startsOn(today) && hour >= from) || (startsOn((today + 6) % 7) && hour < to);
}

function subjectOf({ by }: Limit, { workload, key }: Result): string {
  return { workload, key, 'workload-and-key': `${workload} ${key}`, rule: '' }[by];
}

function isInPeriod({ per, zone }: Limit, earlier: number, now: number): boolean {
  if (per === 'life') return true;
  if (per in DURATIONS) return now - earlier < DURATIONS[per] - LATENCY_MS;
  const firstDayOf = (time: number) => {
    const date = localTime(time, zone).toPlainDate();
    return date.subtract({ days: { day: 0, week: date.dayOfWeek - 1, month: date.day - 1 }[per] });
  };
  return firstDayOf(earlier).equals(firstDayOf(now));
}

function localTime(at: number, zone: string) {
  return Temporal.Instant.fromEpochMilliseconds(at).toZonedDateTimeISO(zone);
}
