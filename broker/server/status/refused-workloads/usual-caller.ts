/** Counts one workload's requests in each round, and remembers how many of them the broker usually serves. */

import type { Failing, Outcome } from './outcome.ts';
import type { Work } from './token-pace.ts';

/** A workload floods if it sends this many times its usual requests. That is more than its retries would add. */
const FLOOD_FACTOR = 8;
/** It also floods if its requests have become this many times as costly. One round teaches no more than that. */
const COSTLIER_FACTOR = 2;
/** `usual` is a mean of this many rounds. */
const MEMORY_ROUNDS = 60;
/** One round teaches at most twice the usual number or this many, so a flood takes long to become usual. */
const MAX_NEWCOMER_REQUESTS = 100;

export interface FailedRequest {
  readonly failing: Failing;
  /** Undefined if the workload has never asked for a token. */
  readonly work: Work | undefined;
}

export interface Round {
  readonly ms: number;
  /** True if overload counts for all work. Otherwise it counts only where the tokens are slow. */
  readonly isAllSlow: boolean;
}

interface Verdict {
  /** From 0 to 1. */
  readonly failedShare: number;
  /** The last failure of its commonest sort. */
  readonly example: FailedRequest | undefined;
}

export class UsualCaller {
  readonly id: string;
  /** The requests served in a healthy round in which it calls. 0 before the first such round. */
  usual = 0;
  /** What it last asked of a token. */
  work: Work | undefined;
  /** What one of its requests usually costs the tokens. */
  #usualCostMs: number | undefined;
  #sent = 0;
  #served = 0;
  #faults = 0;
  #overloads = 0;
  /** The time that the tokens would have needed for the round's requests, at their earlier pace. */
  #askedMs = 0;
  #fault: FailedRequest | undefined;
  #overloaded: Work | undefined;

  constructor(id: string) {
    this.id = id;
  }

  get wasServed(): boolean {
    return this.#served > 0;
  }

  add(outcome: Outcome): void {
    const { work } = this;
    this.#askedMs += work?.pace.costMs ?? 0;
    this.#sent++;
    if (outcome === 'excused') return;
    if (outcome === 'served') {
      this.#served++;
      this.#usualCostMs ??= work?.pace.costMs;
    } else if (outcome === 'overload') {
      this.#overloads++;
      this.#overloaded = work;
    } else {
      this.#faults++;
      this.#fault = { failing: outcome, work };
    }
  }

  /** Returns undefined if the round says nothing about the broker. */
  verdict(round: Round): Verdict | undefined {
    const isSlow = round.isAllSlow || this.#overloaded?.group.isSlowFor(this.#overloaded) === true;
    const overloads = isSlow ? this.#overloads : 0;
    if (overloads > 0 && this.#floods(round)) return undefined;
    const failed = this.#faults + overloads;
    if (failed + this.#served === 0) return undefined;
    const overload = { failing: 'overload', work: this.#overloaded } as const;
    return {
      failedShare: failed / (failed + this.#served),
      example: overloads > this.#faults ? overload : this.#fault,
    };
  }

  /** @param rounds the number of the broker's healthy rounds, including this one */
  learn(rounds: number, isFounder: boolean): void {
    const limit = isFounder ? Infinity : Math.max(2 * this.usual, MAX_NEWCOMER_REQUESTS);
    const weight = 1 / Math.min(rounds, MEMORY_ROUNDS);
    this.usual += weight * (Math.min(this.#served, limit) - this.usual);
    const costMs = this.#askedMs / this.#sent;
    const usualMs = this.#usualCostMs || costMs;
    this.#usualCostMs = usualMs + weight * (Math.min(costMs, COSTLIER_FACTOR * usualMs) - usualMs);
  }

  startRound(): void {
    this.#sent = 0;
    this.#served = 0;
    this.#faults = 0;
    this.#overloads = 0;
    this.#askedMs = 0;
    this.#fault = undefined;
    this.#overloaded = undefined;
  }

  /** True if it asks for more than the tokens are known to deliver, and for far more than usual. */
  #floods(round: Round): boolean {
    if (this.#askedMs <= round.ms) return false;
    if (this.usual > 0 && this.#sent > FLOOD_FACTOR * this.usual) return true;
    return this.#askedMs / this.#sent > COSTLIER_FACTOR * (this.#usualCostMs || Infinity);
  }
}
