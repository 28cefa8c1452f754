/** How many approvals may be asked for, and when again: nobody can flood approvers, or wear them down. */

import { visible } from '../../policy/names/visible.ts';
import { isIdOf } from '../../policy/tenant.ts';
import { Failure } from '../common/errors/failure.ts';
import type { Act } from './request/act.ts';

export interface AskingLimits {
  /** Open approvals of one requester under one rule, of one rule, and of all. */
  readonly perRequesterAndRule: number;
  readonly perRule: number;
  readonly total: number;
  /** Approvals that one requester may ask for under one rule in an hour, whatever becomes of them. */
  readonly askedPerHour: number;
  /**
   * After a rejection, or after the requester took a request back, until the same one may ask again under that rule;
   * doubled by each more within an hour.
   */
  readonly pauseMs: number;
  readonly maxPauseMs: number;
}

type Asker = Pick<Act, 'requester' | 'onBehalfOf' | 'rule'>;

/** Open under all rules of one tenant, which can write as many rules as it likes. A hundred tenants leave half of the room. */
const MAX_OF_TENANT = 100;
const HOUR_MS = 3_600_000;
/** When somebody may have voted on something meanwhile. */
const ROOM_MS = 60_000;
/** Ended requests: more make no pause longer. */
const MAX_REMEMBERED = 16;

/** Counts, and nothing else: what is open is the service's to say, by `enter` and `leave`. Times are Unix milliseconds. */
export class AskingQuota {
  readonly #limits: AskingLimits;
  readonly #byAsker = new Map<string, number>();
  readonly #byRule = new Map<string, number>();
  #total = 0;
  /** In their order, the newest last. */
  readonly #askings = new Map<string, number[]>();
  readonly #endings = new Map<string, number[]>();
  /** Of the last that ended. */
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

  /** Forgets everything, to be told it again. */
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

  /** Nobody was asked after all. */
  uncountAsking(one: Asker, at: number): void {
    const times = this.#askings.get(askerOf(one)) ?? [];
    const counted = times.lastIndexOf(at);
    const left = times.filter((_, i) => i !== counted);
    if (left.length > 0) this.#askings.set(askerOf(one), left);
    else this.#askings.delete(askerOf(one));
  }

  /** @param how `rejected: not our account`, or `withdrawn`: who asks again is told, and nobody else */
  countEnding(one: Asker, at: number, how: string): void {
    note(this.#endings, pausedOf(one), at, MAX_REMEMBERED);
    this.#how.set(pausedOf(one), how);
  }

  /** Forgets what is too old to matter. */
  sweep(now: number): void {
    for (const times of [this.#askings, this.#endings])
      for (const [name, all] of times) if (now - all.at(-1)! >= HOUR_MS) times.delete(name);
    for (const name of this.#how.keys()) if (!this.#endings.has(name)) this.#how.delete(name);
  }

  /** @throws Failure RATE_LIMITED with `retry_after` */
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
    // The second half is for who has asked for nothing yet: a few identities that ask for all they can do not fill it.
    const isHalf = ofRule >= perRule / 2 || this.#total >= total / 2;
    // Where one requester may fill a rule by itself, there is nobody to leave room for.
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

/** As who asked is told it, perhaps by a client that prints it as it is. */
export function howEnded(state: string, reason: string): string {
  return state === 'rejected' ? `rejected: ${visible(reason)}` : state;
}

function askerOf({ requester, rule }: Asker): string {
  return JSON.stringify([requester, rule]);
}

/** A rejection and its reason concern one subject. The counts stay the requester's, for however many subjects it acts. */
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

/** Drops what is older than an hour. A clock that goes back makes nothing too old. */
function within(times: number[] | undefined, now: number): number[] {
  const all = times ?? [];
  while (all.length > 0 && now - all[0]! >= HOUR_MS) all.shift();
  return all;
}

function rateLimited(message: string, waitMs: number): Failure {
  return new Failure('RATE_LIMITED', message, { metadata: { retry_after: `${Math.ceil(waitMs / 1000)}s` } });
}
