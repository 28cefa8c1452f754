/** Ranks the tokens that may serve a request by when each would answer it. */

import type { OperationContext, TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import type { KeyOperation } from '../key-self-test.ts';
import type { Binding } from '../token-keys.ts';
import type { TokenHealth } from './token-health.ts';
import { slowAboveMs } from './usual-times.ts';

interface RankedRequest {
  readonly context: Pick<OperationContext, 'deadline'>;
  readonly operation: KeyOperation | undefined;
}

/** Per session, enough to hide the worker round trip. The adapter allows more, for self-tests and checkpoints. */
export const PIPELINING = 4;
/** An estimate of the round trip to a worker on an idle host. A slow token needs only enough extra work to hide this. */
const ROUND_TRIP_MS = 1;
/** Tokens whose latencies are within this factor count as equal, and load alone decides between them. */
const EQUAL_LATENCY_FACTOR = 2;
const DEGRADED_FACTOR = 2;
/** Penalty while a token generates an RSA key, so that another is preferred unless it is equally backlogged. */
const OCCUPIED_MS = 500;
/** Assumed latency of an unmeasured token. It is low so that the token gets work and is measured soon. */
const UNKNOWN_SERVICE_MS = 0.2;
/** A token whose estimate is above this may be sick, so only the broker's own input measures it again. */
export const DOUBTFUL_SERVICE_MS = 250;
/** A request measures a slower token only if its deadline allows this many times the estimate. */
const MEASURING_MARGIN = 4;
/** A request waits for a trial only while it has this many times the trial's expected wait left. */
const TRIAL_WAIT_MARGIN = 3;
/** Covers a second call that checks the result. */
const BACKLOG_MARGIN = 2;
/** A data key needs random bytes, an encryption and its check. */
const MAX_CALLS = 3;
const JAMMED_CALLS = 3;

export class TokenRanking {
  readonly #healthOf: (token: TokenAdapter, now: number) => TokenHealth;
  readonly #inFlight: (token: TokenAdapter) => number;
  #turn = 0;

  constructor(
    healthOf: (token: TokenAdapter, now: number) => TokenHealth,
    inFlight: (token: TokenAdapter) => number,
  ) {
    this.#healthOf = healthOf;
    this.#inFlight = inFlight;
  }

  /**
   * Picks the token expected to finish first, or none if waiting is faster. A slower one gets little but overflow.
   * `waiting` is the number of other queued requests that its workload must wait for, and `queuedAt` is when this one began to wait.
   */
  best(
    all: readonly Binding[],
    request: RankedRequest,
    waiting: number,
    queuedAt: number,
    now: number,
  ): Binding | undefined {
    const candidates = this.#accepting(all, request, now);
    const { operation } = request;
    const fastest = this.#fastestMs(candidates, operation, now);
    let best: Binding | undefined;
    let leastCost = Number.POSITIVE_INFINITY;
    const first = this.#turn++;
    for (let i = 0; i < candidates.length; i++) {
      const candidate = candidates[(first + i) % candidates.length];
      if (candidate === undefined) continue;
      const { token } = candidate;
      const known = this.#operationMs(token, operation, now);
      const isEqual = known <= fastest * EQUAL_LATENCY_FACTOR;
      if (!isEqual && this.#isMeasuredBy(request, token, known, now)) return candidate;
      const hasCapacity = this.hasRoom(token, this.#depth(token, operation, now), now);
      const cost = this.#cost(token, isEqual ? fastest : known, hasCapacity ? 0 : waiting, now);
      if (cost >= leastCost) continue;
      best = hasCapacity ? candidate : undefined;
      leastCost = cost;
    }
    return best ?? this.#insteadOfWaiting(candidates, request, { queuedAt, queueMs: leastCost }, now);
  }

  /** True if the token has fewer than `depth` operations, and its limit allows one more. */
  hasRoom(token: TokenAdapter, depth: number, now: number): boolean {
    return this.#inFlight(token) < depth && this.#healthOf(token, now).calls.hasRoom(token.capacity, now);
  }

  /** True if the token has a free session, and would answer in time even if its device ran one call after another. */
  answersBeyondLimit(token: TokenAdapter, { context }: RankedRequest, now: number): boolean {
    const inFlight = this.#inFlight(token);
    if (inFlight >= token.capacity) return false;
    const { longMs } = this.#healthOf(token, now).calls.limit;
    return now + BACKLOG_MARGIN * (inFlight + 1) * longMs < context.deadline;
  }

  /** True if several calls may be waiting for each other in the device, so that a second attempt would only join them. */
  mayBeJammed(token: TokenAdapter, now: number): boolean {
    if (this.#inFlight(token) < JAMMED_CALLS) return false;
    const health = this.#healthOf(token, now);
    return Math.max(health.calls.lastMs, health.silenceMs(now)) > slowAboveMs(health.usual.longestMs ?? 0);
  }

  /** Returns the number of operations that the token is given at once, without those in its worker's queue. */
  sessions(token: TokenAdapter, now: number): number {
    return Math.min(token.capacity, this.#healthOf(token, now).calls.limit.value);
  }

  /** Estimates one operation on one session, from the token's recent work and its present silence. */
  serviceMs(token: TokenAdapter, now: number): number {
    return this.#healthOf(token, now).serviceMs(now, this.#inFlight(token) > 0) || UNKNOWN_SERVICE_MS;
  }

  /** True if the token's worker takes one more operation, and would answer it in time after those that it has. */
  answersAfterBacklog(token: TokenAdapter, { operation, context }: RankedRequest, now: number): boolean {
    if (!this.hasRoom(token, token.capacity * PIPELINING, now)) return false;
    const health = this.#healthOf(token, now);
    if (health.verdictOn(operation) !== undefined) return false;
    const serviceMs = this.serviceMs(token, now);
    const hasStalled = serviceMs > EQUAL_LATENCY_FACTOR * health.serviceMs(now, false);
    return !hasStalled && now + BACKLOG_MARGIN * this.#cost(token, serviceMs, 0, now) < context.deadline;
  }

  /**
   * Returns the operation's recent duration on the fastest candidate, or 0 if one of them may be faster than is known.
   * `timeMs` is the time that the request had when it was queued.
   */
  leastMs(
    candidates: readonly Binding[],
    operation: KeyOperation | undefined,
    timeMs: number,
    now: number,
  ): number {
    let least = Number.POSITIVE_INFINITY;
    let leastUnknown = Number.POSITIVE_INFINITY;
    for (const { token } of candidates) {
      const ms = this.#recentMs(token, operation, timeMs, now);
      if (ms === undefined) leastUnknown = Math.min(leastUnknown, this.serviceMs(token, now));
      else least = Math.min(least, ms);
    }
    // A token that hangs never gets an estimate, and must not keep the others working for expired requests.
    return leastUnknown > least * EQUAL_LATENCY_FACTOR ? least : 0;
  }

  /** Returns the operations that the candidates complete in a millisecond, if each has an estimate. */
  throughput(candidates: readonly Binding[], now: number): number | undefined {
    let total = 0;
    for (const { token } of candidates) {
      const ms = this.#healthOf(token, now).recent.overallMs(now);
      if (ms === undefined) return undefined;
      total += this.sessions(token, now) / Math.max(ms, Number.MIN_VALUE);
    }
    return total;
  }

  /** Like `leastMs` for one token, plus the wait in its worker's queue. */
  answerMs(token: TokenAdapter, operation: KeyOperation | undefined, timeMs: number, now: number): number {
    const ms = this.#recentMs(token, operation, timeMs, now);
    if (ms === undefined) return 0;
    const ahead = Math.max(0, this.#inFlight(token) + 1 - token.capacity);
    const eachMs = this.#healthOf(token, now).recent.overallMs(now) ?? 0;
    return ms + (ahead * eachMs) / token.capacity;
  }

  #recentMs(
    token: TokenAdapter,
    operation: KeyOperation | undefined,
    timeMs: number,
    now: number,
  ): number | undefined {
    const health = this.#healthOf(token, now);
    const ownMs = health.recent.ownMs(operation, now);
    const crowdedMs = health.calls.crowdedMs(now);
    // The estimate may still include a queue that a limit has ended.
    if (ownMs !== undefined) return Math.min(ownMs, MAX_CALLS * (crowdedMs ?? ownMs));
    const verdict = health.verdictOn(operation);
    if (verdict !== undefined) return verdict.isOutdated ? crowdedMs : health.verdictMs(operation, now);
    const { recent, usual } = health;
    const ms =
      recent.kindMs(operation, now) ?? crowdedMs ?? recent.testedMs(operation, usual.of(operation), now);
    // Other keys' times must leave a request the chance to show its own.
    return ms === undefined ? undefined : Math.min(ms, timeMs / 2);
  }

  /** A token that awaits a trial takes only a request that has no other token and cannot wait, unless callers are failing there. */
  #accepting(all: readonly Binding[], { context }: RankedRequest, now: number): readonly Binding[] {
    const isFree = ({ token }: Binding): boolean => {
      const health = this.#healthOf(token, now);
      return !health.isPaused && health.idleTrialWaitMs === undefined;
    };
    if (all.every(isFree)) return all;
    const free = all.filter(isFree);
    if (free.length > 0) return free;
    return all.filter(({ token }) => {
      const health = this.#healthOf(token, now);
      if (health.isPaused || health.isTrialUrgent(now)) return false;
      return context.deadline - now < TRIAL_WAIT_MARGIN * (health.idleTrialWaitMs ?? 0);
    });
  }

  #fastestMs(candidates: readonly Binding[], operation: KeyOperation | undefined, now: number): number {
    let fastest = Number.POSITIVE_INFINITY;
    for (const { token } of candidates) fastest = Math.min(fastest, this.#operationMs(token, operation, now));
    return fastest;
  }

  #operationMs(token: TokenAdapter, operation: KeyOperation | undefined, now: number): number {
    return this.#healthOf(token, now).verdictMs(operation, now) ?? this.serviceMs(token, now);
  }

  #cost(token: TokenAdapter, serviceMs: number, waiting: number, now: number): number {
    const rounds = 1 + (this.#inFlight(token) + waiting) / this.sessions(token, now);
    const factor = token.state === 'degraded' ? DEGRADED_FACTOR : 1;
    return serviceMs * factor * rounds + (token.isGeneratingKey ? OCCUPIED_MS : 0);
  }

  /**
   * One stalled call can make a token look slow until it gets more work. So for a request at risk, this
   * returns a token with a free session that no trial has found slow.
   */
  #insteadOfWaiting(
    candidates: readonly Binding[],
    { operation, context }: RankedRequest,
    { queuedAt, queueMs }: { readonly queuedAt: number; readonly queueMs: number },
    now: number,
  ): Binding | undefined {
    if (!isAtRisk(queuedAt, context.deadline, queueMs, now)) return undefined;
    return candidates.find(({ token }) => {
      const health = this.#healthOf(token, now);
      if (token.isGeneratingKey || !this.hasRoom(token, token.capacity, now)) return false;
      if (health.verdictOn(operation) !== undefined) return false;
      return now + (health.usual.of(operation) ?? 0) < context.deadline;
    });
  }

  /** True if the request should update the estimate of a slower, idle token. If it may be sick, a trial does that. */
  #isMeasuredBy(request: RankedRequest, token: TokenAdapter, serviceMs: number, now: number): boolean {
    const health = this.#healthOf(token, now);
    if (!health.isDue(now) || health.needsTrial) return false;
    if (health.verdictOn(request.operation) !== undefined) return false;
    if (this.#inFlight(token) > 0 || token.isGeneratingKey) return false;
    // The probe watches a degraded token.
    if (token.state === 'degraded') return false;
    const hasTime = request.context.deadline - now > MEASURING_MARGIN * serviceMs;
    if (hasTime && serviceMs < DOUBTFUL_SERVICE_MS) return true;
    health.doubt(request.operation);
    return false;
  }

  /** Work beyond a token's sessions waits in FIFO order and bypasses fair queuing, so a slow token gets little extra. */
  #depth(token: TokenAdapter, operation: KeyOperation | undefined, now: number): number {
    const health = this.#healthOf(token, now);
    if (health.verdictOn(operation) !== undefined) return token.capacity;
    const { estimateMs, headroom } = health;
    const more = estimateMs === undefined ? PIPELINING : ROUND_TRIP_MS / estimateMs;
    const depth = Math.ceil(token.capacity * (1 + more)) + headroom;
    return Math.min(depth, token.capacity * PIPELINING);
  }
}

/** A long queue alone is no risk to a quiet workload, whose turn comes soon. So the request must have waited too. */
function isAtRisk(queuedAt: number, deadline: number, queueMs: number, now: number): boolean {
  return now - queuedAt >= (deadline - queuedAt) / 4 && now + 2 * queueMs >= deadline;
}
