/** Tracks each token's latency and runs its circuit breaker and health probe. */

import {
  AdapterError,
  DeviceRefusal,
  isServing,
  RepeatedRejection,
  type TokenAdapter,
} from '../../../hsm-adapters/adapter.ts';
import type { KeyOperation } from '../key-self-test.ts';
import { RecentTimes } from './recent-times.ts';
import { SlowRun } from './sharing/slow-run.ts';
import { TokenCalls } from './sharing/token-calls.ts';
import { type Slowness, SlowOperations } from './slow-operations.ts';
import { kindOf, UsualTimes } from './usual-times.ts';

/** An `open` circuit gets no work for a while. It is then `half-open`, and the last resort, until a trial passes. */
export type Circuit = 'closed' | 'open' | 'half-open';

/** The outcome of an operation, as evidence of the token's health. */
type Verdict =
  /** The token responded, even if with an error for the caller. */
  | 'answered'
  /** The token or the connection to it failed. */
  | 'failed'
  /** The caller's deadline passed first. */
  | 'unanswered'
  /** The operation was not started or was cancelled, so it is no evidence. */
  | 'nothing';

export interface InFlightOperation {
  readonly givenAt: number;
  /** Its queue depth per session, counting itself. At least 1. */
  readonly rounds: number;
  /** Undefined for random bytes. */
  readonly operation: KeyOperation | undefined;
  readonly login: number;
}

/** Differences below this are measurement noise. */
const MIN_SERVICE_MS = 0.2;
const FAILURES_TO_OPEN = 5;
/** How long the circuit stays open. Keys that exist only on this token are unavailable for that long. */
export const OPEN_MS = 1000;
/** How often a slower token that gets no work is measured again. */
export const MEASURE_MS = 1000;
/** After a trial, that pause is this many times the trial's duration, so that a slow device is rarely occupied by one. */
const PAUSE_PER_TRIAL_MS = 30;
/** Faster responses weigh more than slower ones, so that one pause of the host does not mark a token as slow. */
const WEIGHT_OF_FASTER = 0.3;
const WEIGHT_OF_SLOWER = 0.1;
/** Responses needed before the estimate may shorten the worker's queue. */
const ANSWERS_TO_ESTIMATE = 16;
/** For this long after a caller's deadline has passed at a token, its trial comes before all requests. */
const URGENT_TRIAL_MS = 20_000;
/** Steps of `headroom`, in operations. Growth is gradual, so that one pause of the broker lengthens no queue much. */
const HEADROOM_GROWTH = 1 / 2;
const HEADROOM_DECAY = 1 / 8;
/** Bounds memory, because modules can return arbitrary vendor codes. */
const MAX_ERROR_NAMES = 64;

/** Only selects among serving tokens; the supervisor owns `TokenAdapter.state`. Times are from `performance.now()`. */
export class TokenHealth {
  /** Set while the token's usage counters are read. Work goes to other tokens or waits. */
  isPaused = false;
  /** Set while a trial waits for the token to become idle: about how long that may take. */
  idleTrialWaitMs: number | undefined;
  readonly usual = new UsualTimes();
  readonly slowOperations = new SlowOperations();
  readonly calls = new TokenCalls();
  /** The last operations of two different key versions that took their usual time, the latest first. */
  lastAnswered: readonly KeyOperation[] = [];
  recent = new RecentTimes();
  /** True if the token was found slow for everything but its probe. */
  isProbeFast = false;
  readonly #requestTrial: (operation: KeyOperation | undefined) => void;
  /** By kind of operation. */
  readonly #slowRuns = new Map<number, SlowRun>();
  #isDoubted = false;
  /** Set if the token is slow for everything. */
  #slow: Slowness | undefined;
  #missedAt = Number.NEGATIVE_INFINITY;
  #dueAt = Number.NEGATIVE_INFINITY;
  #serviceMs = 0;
  #answers = 0;
  #headroom = 0;
  #givenAt = Number.NEGATIVE_INFINITY;
  /** The time of the last response, or of the change from idle to busy. */
  #progressAt = 0;
  /** When it got the first operation after its last response. An older one may be slow for its own reasons. */
  #silentSince: number | undefined;
  #failuresInRow = 0;
  #circuit: Circuit = 'closed';
  #openUntil = 0;
  /** Results from an earlier login describe a different worker. */
  #login = -1;
  readonly #errors = new Map<string, number>();

  constructor(requestTrial: (operation: KeyOperation | undefined) => void = () => undefined) {
    this.#requestTrial = requestTrial;
  }

  /** The duration of the trial that found the token slow for everything, if one has. It outlasts a login. */
  get slowMs(): number | undefined {
    return this.#slow?.ms;
  }

  /** Returns the verdict that the operation is slow here, alone or like everything else. */
  verdictOn(operation: KeyOperation | undefined): Slowness | undefined {
    return this.#slow ?? this.slowOperations.of(operation);
  }

  /** Returns how long the operation takes here, if it is slow. */
  verdictMs(operation: KeyOperation | undefined, now: number): number | undefined {
    const verdict = this.verdictOn(operation);
    return verdict && this.calls.withoutQueue(verdict.ms, now);
  }

  /** True if callers are missing their deadlines here, so that finding the cause matters more than a further delay. */
  isTrialUrgent(now: number): boolean {
    return now - this.#missedAt < URGENT_TRIAL_MS;
  }

  get needsTrial(): boolean {
    return this.#isDoubted || this.#slow !== undefined || this.#circuit !== 'closed';
  }

  /** Error counts since the broker started, by CKR name or else by reason. */
  get errors(): ReadonlyMap<string, number> {
    return this.#errors;
  }

  /** Sets the current login. A new login has just self-tested its keys, so the statistics reset. */
  loggedIn(login: number, now: number): void {
    if (login === this.#login) return;
    this.#login = login;
    this.#serviceMs = 0;
    this.#answers = 0;
    this.recent = new RecentTimes();
    this.#silentSince = undefined;
    this.#headroom = 0;
    this.#circuit = 'closed';
    this.#failuresInRow = 0;
    this.#progressAt = now;
  }

  circuit(now: number): Circuit {
    if (this.#circuit === 'open' && now >= this.#openUntil) this.#circuit = 'half-open';
    return this.#circuit;
  }

  /** Returns how long the circuit stays open, or 0. */
  opensForMs(now: number): number {
    return this.circuit(now) === 'open' ? this.#openUntil - now : 0;
  }

  /** True if it has had no work for a while, and should be measured again. */
  isDue(now: number): boolean {
    return now >= this.#dueAt;
  }

  /** Asks for a trial of the operation. That alone moves no work, because a caller can cause a timeout at will. */
  doubt(operation: KeyOperation | undefined): void {
    if (this.slowOperations.of(operation) === undefined) this.#isDoubted = true;
    this.#requestTrial(operation);
  }

  /** Call it if the token as a whole is well. `ms` is the trial's duration, if it began on an idle token. */
  passedTrial(now: number, ms: number | undefined): void {
    this.#isDoubted = false;
    this.#slow = undefined;
    this.isProbeFast = false;
    if (this.circuit(now) === 'half-open') this.#circuit = 'closed';
    if (ms === undefined) return;
    // No work updates the estimate of a token that is avoided.
    this.#serviceMs = ms;
    this.#dueAt = now + Math.max(MEASURE_MS, PAUSE_PER_TRIAL_MS * ms);
  }

  failedTrial(now: number): void {
    if (this.#circuit !== 'closed') this.#open(now, undefined);
  }

  /** The token answers, so it is better than one whose circuit is open. */
  foundSlow(ms: number): void {
    this.#slow = { ms, at: performance.now(), isOutdated: false };
    this.slowOperations.clear();
    if (this.#circuit === 'half-open') this.#circuit = 'closed';
  }

  /** Returns the milliseconds since the last operation, response or failure. */
  quietMs(now: number): number {
    return now - Math.max(this.#progressAt, this.#givenAt);
  }

  /** Records the start of an operation. `before` is the number already in flight. */
  given(now: number, before: number, capacity: number, operation?: KeyOperation): InFlightOperation {
    if (before === 0) this.#progressed(now);
    if (this.slowOperations.of(operation) === undefined) this.#silentSince ??= now;
    this.#givenAt = now;
    this.#dueAt = now + MEASURE_MS;
    return {
      givenAt: now,
      rounds: Math.max(1, (before + 1) / Math.max(1, capacity)),
      operation,
      login: this.#login,
    };
  }

  ended(
    inFlight: InFlightOperation,
    verdict: Verdict,
    now: number,
    error?: unknown,
    hasBacklog = false,
  ): void {
    this.#countError(verdict, error);
    if (inFlight.login !== this.#login) return;
    const { operation } = inFlight;
    const ms = (now - inFlight.givenAt) / inFlight.rounds;
    // A slow operation says nothing about the token's other work.
    const isTypical = this.slowOperations.of(operation) === undefined;
    switch (verdict) {
      case 'answered':
        this.#progressed(now);
        this.#failuresInRow = 0;
        if (isTypical) this.#updateEstimate(ms);
        if (error !== undefined) break;
        this.#completed(operation, ms, this.usual.add(operation, ms), now, hasBacklog);
        break;
      case 'failed':
        this.#progressed(now);
        this.#failuresInRow++;
        if (this.#circuit !== 'closed' || this.#failuresInRow >= FAILURES_TO_OPEN) this.#open(now, operation);
        break;
      case 'unanswered':
        // The elapsed time is a lower bound. `serviceMs` separately accounts for a token that has stopped responding.
        if (isTypical) this.#updateEstimate(Math.max(this.#serviceMs, ms));
        this.#missedAt = now;
        this.doubt(operation);
        break;
      case 'nothing':
        break;
      default:
        verdict satisfies never;
    }
  }

  /** Records that the device has completed an operation whose caller had left. Its usual time stays. */
  completedLate(
    { operation, givenAt, rounds, login }: InFlightOperation,
    now: number,
    hasBacklog: boolean,
  ): void {
    if (login !== this.#login) return;
    const ms = (now - givenAt) / rounds;
    this.#completed(operation, ms, this.usual.isUsual(operation, ms), now, hasBacklog);
  }

  /** True if only a trial can show that the operation is well again, or a request suggests that it is. */
  mayHaveRecovered(operation: KeyOperation | undefined, now: number): boolean {
    if (this.verdictOn(operation)?.isOutdated === true) return true;
    return this.slowOperations.of(operation) !== undefined && this.recent.ownMs(operation, now) === undefined;
  }

  /** Returns how long calls take here at present, or 0 if that is unknown. */
  presentMs(operation: KeyOperation | undefined, now: number): number {
    return this.calls.crowdedMs(now) ?? this.recent.kindMs(operation, now) ?? 0;
  }

  #progressed(now: number): void {
    this.#progressAt = now;
    this.#silentSince = undefined;
  }

  #completed(
    operation: KeyOperation | undefined,
    ms: number,
    isUsual: boolean,
    now: number,
    hasBacklog: boolean,
  ): void {
    const isLasting = this.#isLasting(operation, ms, isUsual, now);
    const verdict = this.verdictOn(operation);
    // A stall, or a pause of the host, must not refuse the requests that follow it.
    if (!isUsual && !isLasting && verdict === undefined) return;
    if (isUsual && verdict !== undefined) verdict.isOutdated = true;
    const mayWait = hasBacklog || this.calls.limit.isLowered;
    if (mayWait && operation !== undefined) this.recent.addOwn(operation, ms, now);
    if (this.slowOperations.of(operation) !== undefined) return;
    this.recent.addTypical(operation, ms, now);
    if (isUsual && operation !== undefined && operation.version.id !== this.lastAnswered[0]?.version.id) {
      this.lastAnswered = [operation, ...this.lastAnswered.slice(0, 1)];
    }
  }

  /** Records a completion, and returns true if it is unusually slow, like those before it. */
  #isLasting(operation: KeyOperation | undefined, ms: number, isUsual: boolean, now: number): boolean {
    const { calls } = this;
    calls.completed(isUsual, now);
    if (isUsual) {
      if (this.#slowRuns.size > 0) this.#slowRuns.delete(kindOf(operation));
      return false;
    }
    const run = this.#slowRuns.getOrInsertComputed(kindOf(operation), newSlowRun);
    run.add(true, now);
    if (run.isLasting) return true;
    // An operation may consist of two calls.
    return calls.crowdedMs(now) !== undefined && ms <= 2 * calls.limit.stallMs;
  }

  #countError(verdict: Verdict, error: unknown): void {
    // Do not count rejected ciphertexts. These counts are public, and the return code would be a decryption oracle.
    if (!(error instanceof AdapterError) || error.reason === 'CIPHERTEXT_REJECTED') return;
    if (verdict === 'failed' || error.ckr !== undefined) {
      const name = error.ckr ?? error.reason;
      const known = this.#errors.get(name);
      if (known !== undefined || this.#errors.size < MAX_ERROR_NAMES)
        this.#errors.set(name, (known ?? 0) + 1);
    }
  }

  /** Records the result of a probe, which uses no key. */
  probed(verdict: Verdict, now: number): void {
    if (verdict === 'answered') this.#progressed(now);
    else if (verdict === 'unanswered') this.doubt(undefined);
    else if (verdict === 'failed') this.#open(now, undefined);
  }

  /** Estimates one operation on one session; 0 if unknown. If `isBusy`, the time without a response counts too. */
  serviceMs(now: number, isBusy: boolean): number {
    const silenceMs = isBusy ? this.silenceMs(now) : 0;
    if (this.#answers === 0 && silenceMs < MIN_SERVICE_MS) return 0;
    return Math.max(MIN_SERVICE_MS, this.#serviceMs, silenceMs);
  }

  /** Returns how long ago it got the first operation after its last response. */
  silenceMs(now: number): number {
    return now - (this.#silentSince ?? now);
  }

  /** The estimate without the present silence. Undefined until there are enough responses. */
  get estimateMs(): number | undefined {
    return this.#answers < ANSWERS_TO_ESTIMATE ? undefined : this.#serviceMs;
  }

  /** The extra operations that the worker needs in its queue, because it has recently run out of work. */
  get headroom(): number {
    return Math.floor(this.#headroom);
  }

  /** Call after each operation. The headroom stays between 0 and `max`. */
  adjustHeadroom(hasRunDry: boolean, max: number): void {
    // A limit makes the worker run out of work on purpose.
    const isStarved = hasRunDry && !this.calls.limit.isLowered;
    if (isStarved) this.#headroom = Math.min(max, this.#headroom + HEADROOM_GROWTH);
    else this.#headroom = Math.max(0, this.#headroom - HEADROOM_DECAY);
  }

  #updateEstimate(ms: number): void {
    if (this.#answers === 0) this.#serviceMs = ms;
    else {
      const weight = ms < this.#serviceMs ? WEIGHT_OF_FASTER : WEIGHT_OF_SLOWER;
      this.#serviceMs += weight * (ms - this.#serviceMs);
    }
    this.#answers++;
  }

  #open(now: number, operation: KeyOperation | undefined): void {
    this.#circuit = 'open';
    this.#openUntil = now + OPEN_MS;
    this.#failuresInRow = 0;
    this.#requestTrial(operation);
  }
}

function newSlowRun(): SlowRun {
  return new SlowRun();
}

/** Classifies an operation's outcome. `error` is undefined on success. */
export function verdictOf(error: unknown): Verdict {
  if (error === undefined) return 'answered';
  // A broker error: the token was not called or is not at fault.
  if (!(error instanceof AdapterError)) return 'nothing';
  // A refusal neither counts against the token nor makes it look fast.
  if (error instanceof DeviceRefusal) return 'nothing';
  // It took many calls, so bad ciphertexts would make the token look slow.
  if (error instanceof RepeatedRejection) return 'nothing';
  switch (error.reason) {
    case 'TOKEN_UNREACHABLE':
    case 'SESSION_LOST':
      return 'failed';
    case 'DEADLINE_EXCEEDED':
      return 'unanswered';
    case 'REQUEST_INVALID':
    case 'CIPHERTEXT_REJECTED':
    case 'KEY_UNUSABLE':
    case 'KEY_MISSING_ON_TOKEN':
    case 'OPERATION_UNSUPPORTED':
    case 'INVARIANT_BROKEN':
      return error.performed === 'no' ? 'nothing' : 'answered';
    case 'TOKEN_LOGIN_BLOCKED':
    // Other clients hold its sessions. The token is healthy but full.
    case 'SESSION_LIMIT':
    case 'QUEUE_FULL':
    case 'CANCELLED':
      return 'nothing';
    default:
      return error.reason satisfies never;
  }
}

const IDLE_PROBE_MS = 5000;
const POLL_MS = 250;
const PROBE_DEADLINE_MS = 2000;

/** Behind a key generation, probes would time out and fill the worker's queue. */
function canBeProbed(token: TokenAdapter): boolean {
  return isServing(token) && !token.isGeneratingKey;
}

/** Probes idle and unhealthy tokens, one probe each at a time, to replace a hung worker before a caller reaches it. */
export class TokenProbe {
  readonly #timer: NodeJS.Timeout;
  readonly #probing = new Set<TokenAdapter>();
  readonly #lastAt = new WeakMap<TokenAdapter, number>();

  constructor(
    tokens: readonly TokenAdapter[],
    healthOf: (token: TokenAdapter) => TokenHealth,
    changed: () => void,
    idleMs: number = IDLE_PROBE_MS,
  ) {
    this.#timer = setInterval(() => {
      const now = performance.now();
      for (const token of tokens.filter(canBeProbed)) {
        const health = healthOf(token);
        const isIdle = token.inFlight === 0 && health.quietMs(now) >= idleMs;
        const isUnhealthy = token.state === 'degraded' || health.circuit(now) === 'open';
        const sinceLast = now - (this.#lastAt.get(token) ?? Number.NEGATIVE_INFINITY);
        if (
          this.#probing.has(token) ||
          !(isIdle || isUnhealthy) ||
          (isIdle && !isUnhealthy && sinceLast < idleMs)
        )
          continue;
        this.#lastAt.set(token, now);
        this.#probing.add(token);
        void this.#probe(token, health).then(changed);
      }
    }, POLL_MS);
    this.#timer.unref();
  }

  close(): void {
    clearInterval(this.#timer);
  }

  async #probe(token: TokenAdapter, health: TokenHealth): Promise<void> {
    try {
      await token.probe({ deadline: performance.now() + PROBE_DEADLINE_MS });
      health.probed('answered', performance.now());
    } catch (error) {
      health.probed(verdictOf(error), performance.now());
    } finally {
      this.#probing.delete(token);
    }
  }
}
