/** Rate limits approval requests, so that a requester cannot flood approvers or cause approval fatigue. */

import { visible } from '../../policy/names/visible.ts';
import { isIdOf } from '../../policy/tenant.ts';
import { Failure } from '../common/errors/failure.ts';
import type { Act } from './request/act.ts';

export interface AskingLimits {
  /** Maximum open approvals per requester and rule, per rule, and in total. */
  readonly perRequesterAndRule: number;
  readonly perRule: number;
  readonly total: number;
  /** Maximum requests per requester and rule in one hour, whatever their outcome. */
  readonly askedPerHour: number;
  /**
   * Cooldown after a rejection or withdrawal before the requester may make another request under that rule. Doubles
   * with each further rejection or withdrawal within an hour.
   */
  readonly pauseMs: number;
  readonly maxPauseMs: number;
}

type Asker = Pick<Act, 'requester' | 'onBehalfOf' | 'rule'>;

/**
 * Maximum open approvals per tenant, because a tenant can write any number of rules. 100 tenants fill half the default
 * total.
 */
const MAX_OF_TENANT = 100;
const HOUR_MS = 3_600_000;
/** The `retry_after` when too many approvals are open: long enough for a vote to free capacity. */
const ROOM_MS = 60_000;
/** Rejections and withdrawals remembered per requester. More would not lengthen the cooldown. */
const MAX_REMEMBERED = 16;

/** Holds counters only: the service reports open approvals through `enter` and `leave`. Times are Unix milliseconds. */
export class AskingQuota {
  readonly #limits: AskingLimits;
  readonly #byAsker = new Map<string, number>();
  readonly #byRule = new Map<string, number>();
  #total = 0;
  /** Timestamps, oldest first. */
  readonly #askings = new Map<string, number[]>();
  readonly #endings = new Map<string, number[]>();
  /** How the most recent request ended. */
  readonly #how = new Map<string, string>();

  constructor(limits: AskingLimits) {
    this.#limits = limits;
  }

  enter(one: Asker): void {
    this.#count(one, 1);
  }

  leave(one: Asker): void {
    this.#count(one, -1);
  }

  #count(one: Asker, by: 1 | -1): void {
    add(this.#byAsker, askerOf(one), by);
    add(this.#byRule, one.rule, by);
    this.#total += by;
  }

  /** Resets all counters before they are rebuilt from the rows. */
  clear(): void {
    this.#byAsker.clear();
    this.#byRule.clear();
    this.#total = 0;
    this.#askings.clear();
    this.#endings.clear();
    this.#how.clear();
  }

  countAsking(one: Asker, at: number): void {
    note(this.#askings, askerOf(one), at, Math.max(1, this.#limits.askedPerHour));
  }

  /** Reverts `countAsking` for a request that was not opened after all. */
  uncountAsking(one: Asker, at: number): void {
    const times = this.#askings.get(askerOf(one)) ?? [];
    const counted = times.lastIndexOf(at);
    const left = times.filter((_, i) => i !== counted);
    if (left.length > 0) this.#askings.set(askerOf(one), left);
    else this.#askings.delete(askerOf(one));
  }

  /**
   * @param how for example `rejected: not our account` or `withdrawn`; shown only to the same requester during the
   * cooldown
   */
  countEnding(one: Asker, at: number, how: string): void {
    note(this.#endings, pausedOf(one), at, MAX_REMEMBERED);
    this.#how.set(pausedOf(one), how);
  }

  /** Drops history that is older than an hour. */
  sweep(now: number): void {
    for (const times of [this.#askings, this.#endings])
      for (const [name, all] of times) if (now - all.at(-1)! >= HOUR_MS) times.delete(name);
    for (const name of this.#how.keys()) if (!this.#endings.has(name)) this.#how.delete(name);
  }

  /**
   * Checks that the requester may open another approval.
   * @throws Failure RATE_LIMITED with `retry_after`
   */
  demand(one: Asker, now: number, tenants: readonly { readonly id: string }[] = []): void {
    const tenant = tenants.find((each) => isIdOf(each, one.rule));
    const ofTenant = tenant === undefined ? [] : [...this.#byRule].filter(([rule]) => isIdOf(tenant, rule));
    if (ofTenant.reduce((sum, [, open]) => sum + open, 0) >= MAX_OF_TENANT)
      throw rateLimited("too many requests wait for approval under this tenant's rules", ROOM_MS);
    const { total, perRule, perRequesterAndRule, askedPerHour } = this.#limits;
    const name = askerOf(one);
    const own = this.#byAsker.get(name) ?? 0;
    if (own >= perRequesterAndRule) throw rateLimited('too many of your requests wait for approval', ROOM_MS);
    const ofRule = this.#byRule.get(one.rule) ?? 0;
    // Reserve the second half of the capacity for requesters with no open request, so that a few identities cannot fill
    // it.
    const isHalf = ofRule >= perRule / 2 || this.#total >= total / 2;
    // The reserve does not apply if the limits let one requester fill a rule.
    const isShared = Math.min(perRule, total) > perRequesterAndRule;
    if (ofRule >= perRule || this.#total >= total || (isShared && isHalf && own > 0))
      throw rateLimited('too many requests wait for approval', ROOM_MS);
    const pauseMs = this.#pause(pausedOf(one), now);
    if (pauseMs > 0)
      throw rateLimited(
        `there is a pause before you can ask again: your last request was ${this.#how.get(pausedOf(one))}`,
        pauseMs,
      );
    const recent = within(this.#askings.get(name), now);
    if (recent.length >= askedPerHour)
      throw rateLimited('you have asked for too many approvals within an hour', recent[0]! + HOUR_MS - now);
  }

  #pause(name: string, now: number): number {
    const recent = within(this.#endings.get(name), now);
    const last = recent.at(-1);
    if (last === undefined) return 0;
    const pauseMs = Math.min(this.#limits.maxPauseMs, this.#limits.pauseMs * 2 ** (recent.length - 1));
    return Math.max(0, last + pauseMs - now);
  }
}

/** Describes the outcome for the requester. Escapes the reason, because a client may print it verbatim. */
export function howEnded(state: string, reason: string): string {
  return state === 'rejected' ? `rejected: ${visible(reason)}` : state;
}

function askerOf({ requester, rule }: Asker): string {
  return JSON.stringify([requester, rule]);
}

/**
 * Cooldowns are per subject, because a rejection and its reason concern one subject. The counters are per requester,
 * across all its subjects.
 */
function pausedOf({ requester, onBehalfOf, rule }: Asker): string {
  return JSON.stringify([requester, onBehalfOf?.subject, rule]);
}

function add(counts: Map<string, number>, name: string, by: 1 | -1): void {
  const count = (counts.get(name) ?? 0) + by;
  if (count > 0) counts.set(name, count);
  else counts.delete(name);
}

function note(times: Map<string, number[]>, name: string, at: number, most: number): void {
  const all = within(times.get(name), at);
  all.push(at);
  if (all.length > most) all.shift();
  times.set(name, all);
}

/** Drops timestamps older than an hour, in place. A backward clock step drops nothing. */
function within(times: number[] | undefined, now: number): number[] {
  const all = times ?? [];
  while (all.length > 0 && now - all[0]! >= HOUR_MS) all.shift();
  return all;
}

function rateLimited(message: string, waitMs: number): Failure {
  return new Failure('RATE_LIMITED', message, { metadata: { retry_after: `${Math.ceil(waitMs / 1000)}s` } });
}
