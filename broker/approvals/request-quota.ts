/** Rate limits approval requests, so that a requester cannot flood approvers or cause approval fatigue. */

import { escapeHidden } from '../../policy/names/display-text.ts';
import { isIdOf } from '../../policy/tenant.ts';
import { canonicalize } from '../audit/entry/canonical.ts';
import { backoffMs } from '../common/backoff.ts';
import { Failure } from '../common/errors/failure.ts';
import type { ApprovalRequest } from './request/approval-request.ts';

export interface ApprovalQuotaLimits {
  /** Maximum open approvals per requester and rule, per rule, and in total. */
  readonly perRequesterAndRule: number;
  readonly perRule: number;
  readonly total: number;
  /** Maximum requests per requester and rule in one hour, whatever their outcome. */
  readonly requestsPerHour: number;
  /** Cooldown per requester and rule after a rejection or withdrawal. Doubles with each further one in an hour. */
  readonly pauseMs: number;
  readonly maxPauseMs: number;
}

type Requester = Pick<ApprovalRequest, 'requester' | 'onBehalfOf' | 'rule' | 'bound'>;

interface Closure {
  readonly state: string;
  readonly reason: string;
}

/** The closing reason of a withdrawal through a role. It is stored in rows, so its text must not change. */
export const BY_AN_OPERATOR = 'by an operator';

/** A tenant can write any number of rules, so it needs its own limit. 100 tenants fill half the default total. */
const MAX_OPEN_PER_TENANT = 100;
const HOUR_MS = 3_600_000;
/** The `retry_after` when too many approvals are open: long enough for a vote to free capacity. */
const RETRY_WHEN_FULL_MS = 60_000;
/** Rejections and withdrawals remembered per requester. More would not lengthen the cooldown. */
const MAX_REMEMBERED = 16;

/** Holds counters only: the service reports open approvals through `enter` and `leave`. Times are Unix milliseconds. */
export class ApprovalQuota {
  readonly #limits: ApprovalQuotaLimits;
  readonly #byRequester = new Map<string, number>();
  readonly #byRule = new Map<string, number>();
  #total = 0;
  /** Timestamps, oldest first. */
  readonly #requestTimes = new Map<string, number[]>();
  readonly #closeTimes = new Map<string, number[]>();
  readonly #lastOutcome = new Map<string, Closure>();

  constructor(limits: ApprovalQuotaLimits) {
    this.#limits = limits;
  }

  enter(one: Requester): void {
    this.#count(one, 1);
  }

  leave(one: Requester): void {
    this.#count(one, -1);
  }

  #count(one: Requester, by: 1 | -1): void {
    add(this.#byRequester, requesterKey(one), by);
    add(this.#byRule, one.rule, by);
    this.#total += by;
  }

  /** Resets all counters before they are rebuilt from the rows. */
  clear(): void {
    this.#byRequester.clear();
    this.#byRule.clear();
    this.#total = 0;
    this.#requestTimes.clear();
    this.#closeTimes.clear();
    this.#lastOutcome.clear();
  }

  countRequest(one: Requester, at: number): void {
    recordTime(this.#requestTimes, requesterKey(one), at, Math.max(1, this.#limits.requestsPerHour));
  }

  /** Reverts `countRequest` for a request that was not opened after all. */
  uncountRequest(one: Requester, at: number): void {
    const times = this.#requestTimes.get(requesterKey(one)) ?? [];
    const counted = times.lastIndexOf(at);
    const left = times.filter((_, i) => i !== counted);
    if (left.length > 0) this.#requestTimes.set(requesterKey(one), left);
    else this.#requestTimes.delete(requesterKey(one));
  }

  /** The outcome, such as `rejected: not our account`, is shown only to the same requester during the cooldown. */
  countClosure(one: Requester, at: number, { state, reason }: Closure): void {
    const isWithdrawn = state === 'withdrawn';
    const bound = isWithdrawn ? one.bound : undefined;
    const key = cooldownKey(one, bound);
    // A cancelled job, or an operator who cleans up after it, withdraws many requests together. That counts once.
    const isCleanUp = bound !== undefined || (isWithdrawn && reason === BY_AN_OPERATOR);
    if (isCleanUp && this.#cooldownMs(key, at) > 0) return;
    const isAfterRejection =
      this.#lastOutcome.get(key)?.state === 'rejected' && this.#cooldownMs(key, at) > 0;
    const hidesRejection = isWithdrawn && isAfterRejection;
    recordTime(this.#closeTimes, key, at, MAX_REMEMBERED);
    if (!hidesRejection) this.#lastOutcome.set(key, { state, reason });
  }

  /** Drops history that is older than an hour. */
  sweep(now: number): void {
    for (const times of [this.#requestTimes, this.#closeTimes])
      for (const [name, all] of times) if (now - all.at(-1)! >= HOUR_MS) times.delete(name);
    for (const name of this.#lastOutcome.keys())
      if (!this.#closeTimes.has(name)) this.#lastOutcome.delete(name);
  }

  /** Checks that the requester may open another approval. @throws Failure RATE_LIMITED with `retry_after` */
  demand(one: Requester, now: number, tenants: readonly { readonly id: string }[] = []): void {
    // The cooldown comes first, so that no other quota hides a rejection.
    for (const key of [cooldownKey(one), cooldownKey(one, one.bound)]) {
      const pauseMs = this.#cooldownMs(key, now);
      if (pauseMs === 0) continue;
      const { state = '', reason = '' } = this.#lastOutcome.get(key) ?? {};
      const message = `wait before requesting approval again: your last request was ${describeOutcome(state, reason)}`;
      throw rateLimited(message, pauseMs, { cooldown: state });
    }
    const tenant = tenants.find((each) => isIdOf(each, one.rule));
    const ofTenant = tenant === undefined ? [] : [...this.#byRule].filter(([rule]) => isIdOf(tenant, rule));
    if (ofTenant.reduce((sum, [, open]) => sum + open, 0) >= MAX_OPEN_PER_TENANT)
      throw rateLimited("too many approval requests are open under this tenant's rules", RETRY_WHEN_FULL_MS);
    const { total, perRule, perRequesterAndRule, requestsPerHour: askedPerHour } = this.#limits;
    const name = requesterKey(one);
    const own = this.#byRequester.get(name) ?? 0;
    if (own >= perRequesterAndRule)
      throw rateLimited('you have too many open approval requests', RETRY_WHEN_FULL_MS);
    const ofRule = this.#byRule.get(one.rule) ?? 0;
    // Keep half the capacity for requesters with no open request, so that a few identities cannot fill it.
    const isHalf = ofRule >= perRule / 2 || this.#total >= total / 2;
    // The reserve does not apply if the limits let one requester fill a rule.
    const isShared = Math.min(perRule, total) > perRequesterAndRule;
    if (ofRule >= perRule || this.#total >= total || (isShared && isHalf && own > 0))
      throw rateLimited('too many approval requests are open', RETRY_WHEN_FULL_MS);
    const recent = lastHour(this.#requestTimes.get(name), now);
    if (recent.length >= askedPerHour)
      throw rateLimited(
        'you have made too many approval requests in the last hour',
        recent[0]! + HOUR_MS - now,
      );
  }

  /** Returns the reason if the requester's last closed request was rejected, in about the past hour. */
  lastRejection(one: Requester): string | undefined {
    const outcome = this.#lastOutcome.get(cooldownKey(one));
    return outcome?.state === 'rejected' ? outcome.reason : undefined;
  }

  #cooldownMs(name: string, now: number): number {
    const recent = lastHour(this.#closeTimes.get(name), now);
    const last = recent.at(-1);
    if (last === undefined) return 0;
    const { pauseMs: firstMs, maxPauseMs: longestMs } = this.#limits;
    const pauseMs = backoffMs({ firstMs, longestMs }, recent.length - 1);
    return Math.max(0, last + pauseMs - now);
  }
}

/** Describes the outcome for the requester. Escapes the reason, because a client may print it verbatim. */
export function describeOutcome(state: string, reason: string): string {
  if (state === 'withdrawn' && reason === BY_AN_OPERATOR) return `${state} ${reason}`;
  return state === 'rejected' ? `rejected: ${escapeHidden(reason)}` : state;
}

function requesterKey({ requester, rule }: Requester): string {
  return JSON.stringify([requester, rule]);
}

/** A rejection pauses one subject, and a withdrawal only its `bound` values. The counters are per requester. */
function cooldownKey({ requester, onBehalfOf, rule }: Requester, bound?: Requester['bound']): string {
  return JSON.stringify([requester, onBehalfOf?.subject, rule, bound && canonicalize(bound)]);
}

function add(counts: Map<string, number>, name: string, by: 1 | -1): void {
  const count = (counts.get(name) ?? 0) + by;
  if (count > 0) counts.set(name, count);
  else counts.delete(name);
}

function recordTime(times: Map<string, number[]>, name: string, at: number, most: number): void {
  const all = lastHour(times.get(name), at);
  all.push(at);
  if (all.length > most) all.shift();
  times.set(name, all);
}

/** Drops timestamps older than an hour, in place. A backward clock step drops nothing. */
function lastHour(times: number[] | undefined, now: number): number[] {
  const all = times ?? [];
  while (all.length > 0 && now - all[0]! >= HOUR_MS) all.shift();
  return all;
}

function rateLimited(message: string, waitMs: number, more: Record<string, string> = {}): Failure {
  return new Failure('RATE_LIMITED', message, {
    metadata: { retry_after: `${Math.ceil(waitMs / 1000)}s`, ...more },
  });
}
