/** Notices when the broker or its tokens fail most requests of the usual callers. */

import { BoundedMap } from '../../../../policy/names/bounded-map.ts';
import type { EndedKeyUse, KeyUseObserver } from '../../../api/wire/handler.ts';
import type { KeyOperation } from '../../../keys/key-self-test.ts';
import type { Reason } from '../../../proto/reasons.ts';
import { type Failing, type Outcome, outcomeOf } from './outcome.ts';
import { lingerMs, MAX_PAUSE_MS } from './served-workload.ts';
import { TokenPaces, type Work } from './token-pace.ts';
import { type FailedRequest, type Round, UsualCaller } from './usual-caller.ts';

export const ROUND_MS = 5000;
/** An outage begins once the bad rounds outnumber the good ones by this many, and ends once it is the other way round. */
const ROUNDS_TO_CHANGE = 4;
/** Until the broker has had more healthy rounds than this, every workload with a rule is a usual caller. */
const FOUNDING_ROUNDS = 2;
/** A healthy token meets a deadline that leaves this much, given the usual time. */
const FAIR_DEADLINE = { factor: 2, marginMs: 100 } as const;
/** A client's timer starts before the broker's, so a call that is cancelled after this share of its time has expired. */
const EXPIRED_SHARE = 0.9;
/** The process is starved if it does not run for this share of a round. */
const STARVED_SHARE = 1 / 2;
const MAX_WORKLOADS = 10_000;

/** A request that has asked for a token. */
interface BegunWork {
  readonly work: Work;
  readonly since: number;
}

export interface Outage {
  /** The workloads most of whose requests fail, the busiest first. */
  readonly workloads: readonly string[];
  /** `starved` is overload of a broker that mostly does not run. */
  readonly failing: Failing | 'starved';
  /** An operation that fails. Undefined for random bytes, or if no token was asked. */
  readonly operation: KeyOperation | undefined;
  /** The end of the last bad round. */
  readonly seenAt: number;
}

interface FailingRequestsOptions {
  /** Monotonic. */
  readonly now: () => number;
  /** The total time in which the process did not run. */
  readonly pausedMs: () => number;
  /** False if the workload is frozen or has no rule. */
  readonly hasAccess: (spiffeId: string) => boolean;
  /** True if every token that could do the operation is frozen. */
  readonly isFrozen: (operation: KeyOperation | undefined) => boolean;
  /** True if the previous broker ended in an overload. This one does not know the tokens' earlier pace. */
  readonly wasOverloaded?: boolean;
}

interface Vote {
  readonly id: string;
  readonly weight: number;
  readonly failedShare: number;
  readonly example: FailedRequest | undefined;
}

/**
 * In each round, every workload that calls votes with the share of its requests that failed. Its weight is the number that
 * it is usually served, not the number that it sends, so a flood neither raises nor hides an outage.
 *
 * Invariants: rounds in which nothing counts change nothing for an hour; nothing becomes usual while rounds are bad.
 */
export class FailingRequests implements KeyUseObserver<BegunWork> {
  readonly #options: FailingRequestsOptions;
  readonly #paces = new TokenPaces();
  readonly #callers = new BoundedMap<string, UsualCaller>(MAX_WORKLOADS);
  readonly #calling = new Set<UsualCaller>();
  #round: { readonly at: number; readonly pausedMs: number };
  #wasStarved = false;
  #healthyRounds = 0;
  /** By how many the bad rounds outnumber the good ones. */
  #level = 0;
  #isRaised = false;
  #latest: Outage | undefined;
  #longestPauseMs = 0;

  constructor(options: FailingRequestsOptions) {
    this.#options = options;
    this.#round = { at: options.now(), pausedMs: options.pausedMs() };
  }

  /** Undefined also once the failing callers have stopped calling. */
  get outage(): Outage | undefined {
    const latest = this.#latest;
    if (!this.#isRaised || latest === undefined) return undefined;
    return this.#options.now() - latest.seenAt < lingerMs(this.#longestPauseMs) ? latest : undefined;
  }

  /** True while overload counts without a comparison, because of the previous broker's outage. */
  get presumesSlowness(): boolean {
    return this.#options.wasOverloaded === true && this.#healthyRounds < ROUNDS_TO_CHANGE;
  }

  began(operation: KeyOperation | undefined): BegunWork {
    const since = this.#options.now();
    return { work: this.#paces.begin(operation, since), since };
  }

  /** Runs for every request, so it only updates a few counters. */
  ended(request: EndedKeyUse<BegunWork>): void {
    const { reason, cause, isCancelled, begun, timeMs, elapsedMs } = request;
    // A caller's deadline can pass unseen while the process does not run.
    const isExpired = elapsedMs >= EXPIRED_SHARE * timeMs || this.#wasStarved;
    const outcome = outcomeOf({ reason, cause, isCancelled, isExpired, hasWork: begun !== undefined });
    if (begun !== undefined) this.#endWork(begun, outcome, reason);
    else if (outcome === 'excused') return;
    const caller = this.#callerOf(request.workload);
    if (caller === undefined) return;
    caller.work = begun?.work ?? caller.work;
    caller.add(this.#counts(outcome, caller.work, timeMs) ? outcome : 'excused');
    this.#calling.add(caller);
  }

  /** Call every `ROUND_MS`. A pause of any length is one round. */
  endRound(): void {
    const before = this.#round;
    this.#round = { at: this.#options.now(), pausedMs: this.#options.pausedMs() };
    const ms = this.#round.at - before.at;
    this.#wasStarved = this.#round.pausedMs - before.pausedMs > STARVED_SHARE * ms;
    this.#paces.endRound(this.#round.at);
    // The failing callers may be gone permanently, and then no good round would let others become usual.
    if (this.#msSinceBadRound() >= MAX_PAUSE_MS) this.#forgetOutage();
    const votes = this.#votes({ ms, isAllSlow: this.#wasStarved || this.presumesSlowness });
    if (votes.length > 0) this.#judge(votes);
    else if (this.#level === 0) this.#learn();
    for (const caller of this.#calling) caller.startRound();
    this.#calling.clear();
  }

  #endWork({ work, since }: BegunWork, outcome: Outcome, reason: Reason | undefined): void {
    const now = this.#options.now();
    work.end(now);
    if (outcome === 'served') work.delivered(now - since, now, this.#level === 0 && !this.presumesSlowness);
    else if (reason === 'CIPHERTEXT_REJECTED') work.rejected(now - since, now);
  }

  #callerOf(id: string): UsualCaller | undefined {
    const known = this.#callers.get(id);
    if (known !== undefined || !this.#options.hasAccess(id)) return known;
    const caller = new UsualCaller(id);
    this.#callers.set(id, caller);
    return caller;
  }

  #counts(outcome: Outcome, work: Work | undefined, timeMs: number): boolean {
    if (outcome === 'tokens') return !this.#options.isFrozen(work?.operation);
    if (outcome !== 'overload') return true;
    if (work === undefined) return false;
    // Work that was never delivered may be too costly for its deadline.
    if (work.pace.samples === 0 && !this.presumesSlowness) return false;
    return timeMs >= FAIR_DEADLINE.factor * work.pace.usualMs + FAIR_DEADLINE.marginMs;
  }

  #votes(round: Round): Vote[] {
    const votes: Vote[] = [];
    for (const caller of this.#calling) {
      if (caller.usual === 0 && this.#healthyRounds > FOUNDING_ROUNDS) continue;
      const verdict = caller.verdict(round);
      if (verdict !== undefined) votes.push({ ...verdict, id: caller.id, weight: Math.max(1, caller.usual) });
    }
    return votes;
  }

  #judge(votes: readonly Vote[]): void {
    const total = votes.reduce((sum, { weight }) => sum + weight, 0);
    const failed = votes.reduce((sum, { weight, failedShare }) => sum + weight * failedShare, 0);
    if (failed > total / 2) {
      this.#badRound(votes.filter(({ failedShare }) => failedShare > 1 / 2));
      return;
    }
    this.#level = Math.max(0, this.#level - 1);
    if (this.#level > 0) return;
    this.#isRaised = false;
    this.#learn();
  }

  #badRound(failing: readonly Vote[]): void {
    if (this.#level === 0) this.#forgetOutage();
    else this.#longestPauseMs = Math.max(this.#longestPauseMs, this.#msSinceBadRound());
    this.#level = Math.min(ROUNDS_TO_CHANGE, this.#level + 1);
    this.#isRaised ||= this.#level === ROUNDS_TO_CHANGE;
    const busiestFirst = failing.toSorted((a, b) => b.weight - a.weight);
    const { failing: sort = 'internal', work } = busiestFirst[0]?.example ?? {};
    this.#latest = {
      workloads: busiestFirst.map(({ id }) => id),
      failing: sort === 'overload' && this.#wasStarved ? 'starved' : sort,
      operation: work?.operation,
      seenAt: this.#round.at,
    };
  }

  #msSinceBadRound(): number {
    return this.#latest === undefined ? 0 : this.#round.at - this.#latest.seenAt;
  }

  #forgetOutage(): void {
    this.#level = 0;
    this.#isRaised = false;
    this.#longestPauseMs = 0;
  }

  #learn(): void {
    const served = [...this.#calling].filter((caller) => caller.wasServed);
    if (served.length === 0) return;
    const rounds = ++this.#healthyRounds;
    for (const caller of served) caller.learn(rounds, rounds <= FOUNDING_ROUNDS);
  }
}
