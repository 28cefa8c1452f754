/** Load-balances operations across tokens, and queues them when the tokens are full. */

import { setTimeout as pause } from 'node:timers/promises';
import { isServing, type OperationContext, type TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { brokerShuttingDown } from '../../common/errors/failure.ts';
import type { Freezes } from '../../state/freezes.ts';
import type { KeyVersion } from '../key-catalog.ts';
import type { KeyOperation } from '../key-self-test.ts';
import type { Binding, DueTest, TokenKeys } from '../token-keys.ts';
import { MacDisagreements } from './mac-disagreements.ts';
import { noUsableTokenFailure, placementOf } from './placement.ts';
import { MAX_WAITING_PER_WORKLOAD, RequestQueues, SWEEP_MS, type TokenRequest } from './request-queues.ts';
import { SelfTestWaits } from './self-test-waits.ts';
import type { TimedCall, Work } from './sharing/pending-work.ts';
import { TimeAccounts } from './sharing/time-accounts.ts';
import type { RequestTime } from './sharing/token-calls.ts';
import { FITNESS, type Fitness, TokenFitness } from './token-fitness.ts';
import { type Circuit, type InFlightOperation, TokenHealth, verdictOf } from './token-health.ts';
import { type Mark, operationName, type TokenMarks } from './token-marks.ts';
import { DOUBTFUL_SERVICE_MS, PIPELINING, TokenRanking } from './token-ranking.ts';
import { TokenTrials } from './token-trials.ts';

/** Asks for a free session on another token than `beside`. */
export interface SpareRequest extends Omit<TokenRequest, 'except'> {
  readonly beside: TokenAdapter;
  /** True if the token must be a peer: as near as `beside`, and about as fast. */
  readonly needsPeer: boolean;
  /** What `beside` does for the request, if that is not `operation`. */
  readonly besideOperation?: KeyOperation | undefined;
  readonly accepts?: ((token: TokenAdapter) => boolean) | undefined;
}

type OnToken = Pick<Binding, 'token'>;

/** A reserved slot at a token. */
interface Slot extends Binding, RequestTime {
  readonly inFlight: InFlightOperation;
  readonly work: Work;
  readonly health: TokenHealth;
}

export interface TokenLoad {
  /** Milliseconds per operation on one session; 0 before the first. */
  readonly serviceMs: number;
  readonly circuit: Circuit;
  /** Error counts since the broker started, by CKR name or else by reason. */
  readonly errors: ReadonlyMap<string, number>;
  readonly marks: readonly Mark[];
}

/** A second attempt may pass this many queued requests. Under overload, it would only take another request's result. */
const SHORT_QUEUE = 8;
/** After this long without a request, a token may get as many calls as its sessions allow again. */
const IDLE_MS = 4000;
/** A slow token takes a request that a fit one could serve later only if it has this many times its last trial left. */
const OVERFLOW_MARGIN = 1.5;
/** A peer usually takes at most this factor longer, plus a margin for the noise in measuring a fast token. */
const PEER_FACTOR = 3;
const PEER_MARGIN_MS = 5;

/**
 * Selects a token for each operation by health and load. Workloads share the tokens' time by weighted fair queuing,
 * so one that floods the pool delays only itself.
 *
 * Invariant: a binding from `choose` holds its slot until `release`.
 */
export class TokenPool {
  readonly marks: TokenMarks;
  readonly fitness: TokenFitness;
  readonly disagreements = new MacDisagreements();
  protected readonly accounts = new TimeAccounts();
  readonly #keys: TokenKeys;
  readonly #trials: TokenTrials;
  readonly #ranking: TokenRanking;
  readonly #queues: RequestQueues;
  readonly #taken = new Map<TokenAdapter, number>();
  readonly #health = new Map<TokenAdapter, TokenHealth>();
  readonly #selfTests = new SelfTestWaits(MAX_WAITING_PER_WORKLOAD);
  #takenAt = 0;
  #isClosed = false;

  constructor(
    keys: TokenKeys,
    freezes: Freezes,
    marks: TokenMarks,
    weightOf: (subject: string) => number = () => 1,
  ) {
    this.marks = marks;
    this.#keys = keys;
    const healthOf = (token: TokenAdapter, now?: number): TokenHealth => this.health(token, now);
    const fitness = new TokenFitness({ keys, freezes, marks, healthOf });
    this.fitness = fitness;
    this.#ranking = new TokenRanking(healthOf, (token) => this.#inFlight(token));
    this.#queues = new RequestQueues({
      ranking: this.#ranking,
      accounts: this.accounts,
      weightOf,
      candidates: (request, now) => this.#candidates(request, now),
      chooseAfter: (selfTest, request) => this.#chooseAfter(selfTest, request),
      take: (binding, request, queuedAt, now) => this.#take(binding, request, queuedAt, now),
    });
    const sources = { keys, marks, fitness, healthOf, changed: () => this.pump() };
    this.#trials = new TokenTrials(sources, this.#queues.floods);
  }

  get waiting(): number {
    return this.#queues.size;
  }

  protected get isWorkWaiting(): boolean {
    return this.#queues.size > 0;
  }

  /** True if an operation waits for a session, here or in a worker. */
  get hasBacklog(): boolean {
    if (this.#queues.size > 0) return true;
    for (const [token, taken] of this.#taken) if (taken > token.capacity) return true;
    return false;
  }

  health(token: TokenAdapter, now: number = performance.now()): TokenHealth {
    let health = this.#health.get(token);
    if (health === undefined) {
      health = new TokenHealth((operation) => this.#trials.request(token, operation));
      this.#health.set(token, health);
    }
    health.loggedIn(token.loginGeneration + (token.swaps ?? 0), now);
    return health;
  }

  load(token: TokenAdapter): TokenLoad {
    const now = performance.now();
    const health = this.health(token, now);
    return {
      serviceMs: health.serviceMs(now, this.#inFlight(token) > 0),
      circuit: health.circuit(now),
      errors: health.errors,
      marks: this.marks.of(token),
    };
  }

  /**
   * Reserves a slot until `release`, preferring this region. Without `version`, any token will do and `object` is
   * meaningless. Takes the fittest tokens, and among them avoids `except` if it can; `only` lists the allowed
   * serials. Tests an untested version first.
   * @throws Failure if no token can serve the key before the deadline
   */
  choose(
    subject: string,
    version: KeyVersion | undefined,
    context: OperationContext,
    except?: TokenAdapter,
    only?: ReadonlySet<string>,
    operation?: KeyOperation,
  ): Binding | Promise<Binding> {
    return this.#choose({ subject, version, context, except, only, operation });
  }

  #choose(request: TokenRequest): Binding | Promise<Binding> {
    const now = performance.now();
    const candidates = this.#candidates(request, now);
    if (candidates instanceof Promise) return this.#chooseAfter(candidates, request);
    const name = this.#queueName(request, now);
    const free = this.#queues.isEmpty(name)
      ? this.#ranking.best(candidates, request, 0, now, now)
      : undefined;
    if (free === undefined) return this.#queues.add(name, request, candidates, now);
    return this.#take(free, request, now, now);
  }

  /** An operation that is slow somewhere has fewer tokens to wait for, and must not hold up the others. */
  #queueName({ version, only, operation }: TokenRequest, now: number): string {
    const placement = only === undefined ? placementOf(version) : [...only].sort().join(' ');
    if (operation === undefined) return placement;
    const isSlow = (token: TokenAdapter): boolean =>
      this.health(token, now).slowOperations.of(operation) !== undefined;
    return this.#keys.tokens.some(isSlow) ? `${placement} ${operationName(operation)}` : placement;
  }

  /** Returns the operation's recent duration on the fastest token that it would go to, or 0 if that is unknown. */
  protected leastMs(request: TokenRequest, timeMs: number, now: number): number {
    const eligible = this.#bound(request.version).filter(({ token }) =>
      this.#isEligible(token, request, now),
    );
    return this.#ranking.leastMs(this.#preferred(eligible, request, now), request.operation, timeMs, now);
  }

  async #chooseAfter(selfTest: Promise<void>, request: TokenRequest): Promise<Binding> {
    await this.#selfTests.wait(request.subject, selfTest, request.context);
    return this.#choose(request);
  }

  /** Reserves a slot now until `release`, or returns undefined. A peer's slot never delays queued work. */
  spare(request: SpareRequest): Binding | undefined {
    if (this.#isClosed) return undefined;
    const now = performance.now();
    const free = this.#spareOthers(request, now);
    if (free.length === 0) return undefined;
    const costOf = ({ token }: Binding): number =>
      this.health(token, now).verdictMs(request.operation, now) ?? this.#ranking.serviceMs(token, now);
    const [fastest] = this.#keys.regions.nearest(free).toSorted((a, b) => costOf(a) - costOf(b));
    return fastest && this.#take(fastest, request, now, now);
  }

  /** False if `spare` would certainly find nothing. Under load that is the usual answer, and this is far cheaper. */
  mayHaveSpare(beside: TokenAdapter): boolean {
    for (const token of this.#keys.tokens) {
      if (token !== beside && this.#inFlight(token) < token.capacity) return true;
    }
    return false;
  }

  /** Returns the operation's usual duration on the token, or that of its last trial if it is slow there. */
  expectedMs(token: TokenAdapter, operation: KeyOperation | undefined): number | undefined {
    const health = this.health(token);
    return health.verdictOn(operation)?.ms ?? health.usual.of(operation);
  }

  /** Returns `expectedMs` of the fastest token, if any has completed the operation. */
  fastestMs(operation: KeyOperation | undefined): number | undefined {
    const known = this.#keys.tokens.flatMap((token) => this.expectedMs(token, operation) ?? []);
    return known.length === 0 ? undefined : Math.min(...known);
  }

  /** Returns how long the operation takes at present on the fastest token, as far as that is known. */
  presentMs(operation: KeyOperation | undefined): number {
    const now = performance.now();
    const serving = this.#keys.tokens.filter(isServing);
    return Math.min(...serving.map((token) => this.health(token, now).presentMs(operation, now)));
  }

  /** Reserves a slot for one more call on a token that has just served the request, even if the token is full. */
  again(
    token: TokenAdapter,
    subject: string,
    operation: KeyOperation,
    context: OperationContext,
  ): Binding | undefined {
    const binding = this.fitness.bindingOn(token, operation.version);
    const now = performance.now();
    return binding && this.#take(binding, { subject, operation, context }, now, now);
  }

  /** The fastest token may never have a free session, because it gets work first. A second attempt may then follow that work. */
  #spareOthers(request: SpareRequest, now: number): readonly Binding[] {
    // Beyond a token's limit, it would take the place of a request that waits.
    const isFree = (token: TokenAdapter): boolean =>
      this.#ranking.hasRoom(token, token.capacity, now) ||
      (this.#queues.size === 0 && this.#ranking.answersBeyondLimit(token, request, now));
    const free = this.#others(request, isFree, now);
    if (free.length > 0 || request.needsPeer || this.#queues.size > SHORT_QUEUE) return free;
    return this.#others(request, (token) => this.#ranking.answersAfterBacklog(token, request, now), now);
  }

  #others(request: SpareRequest, hasRoom: (token: TokenAdapter) => boolean, now: number): readonly Binding[] {
    const { version, operation, context, beside, needsPeer } = request;
    const timeMs = needsPeer ? 0 : context.deadline - now;
    return this.#bound(version).filter(({ token }) => {
      if (token === beside || !hasRoom(token) || this.#isOccupied(token, now)) return false;
      if (request.accepts?.(token) === false) return false;
      if (!needsPeer && this.#ranking.mayBeJammed(token, now)) return false;
      if (!this.#isEligible(token, request, now)) return false;
      if (this.fitness.within(timeMs, token, undefined, operation, now) !== FITNESS.fit) return false;
      return !needsPeer || this.#isPeer(token, request, now);
    });
  }

  #isPeer(token: TokenAdapter, request: SpareRequest, now: number): boolean {
    const { beside, operation, besideOperation = operation } = request;
    if (token.region !== beside.region) return false;
    const besideMs = this.health(beside, now).usual.of(besideOperation) ?? Infinity;
    const limitMs = PEER_FACTOR * besideMs + PEER_MARGIN_MS;
    const serviceMs = this.#ranking.serviceMs(token, now);
    // Under a load that only encrypts, nothing else would correct a usual time for decryption that is too long.
    if (besideOperation !== operation && serviceMs <= limitMs) return true;
    if ((this.health(token, now).usual.of(operation) ?? 0) > limitMs) return false;
    // The usual time does not show a stall that has just begun.
    return serviceMs <= Math.max(DOUBTFUL_SERVICE_MS, limitMs);
  }

  #isOccupied(token: TokenAdapter, now: number): boolean {
    const { isPaused, idleTrialWaitMs } = this.health(token, now);
    return token.isGeneratingKey || isPaused || idleTrialWaitMs !== undefined;
  }

  /** Frees the binding's slot. `error` is undefined on success; a `Failure` means that the operation never started. */
  release(binding: Binding, error?: unknown): void {
    const { token } = binding;
    this.#taken.set(token, (this.#taken.get(token) ?? 1) - 1);
    if (isSlot(binding)) {
      const now = performance.now();
      const health = this.health(token, now);
      health.ended(binding.inFlight, verdictOf(error), now, error, this.isWorkWaiting);
      // The round trip is longer on a busy host. The token then finishes all that it has while work waits here.
      const hasRunDry = error === undefined && token.inFlight === 0 && this.#queues.size > 0;
      health.adjustHeadroom(hasRunDry, token.capacity * (PIPELINING - 1));
      health.calls.pending.release(binding.work);
    }
    this.pump();
  }

  /** Times one call in the binding's slot. See `OperationContext.sent`. */
  sent(binding: Binding): (isCompleted: boolean) => void {
    if (!isSlot(binding)) return () => undefined;
    const { token, health, work } = binding;
    const end = health.calls.begin(token, work, binding);
    return (isCompleted) => {
      const now = performance.now();
      const call = end(isCompleted, now);
      if (call !== undefined) this.#charge(binding, call, now);
      if (!work.isReleased) return;
      // Its caller has left.
      const isLast = call !== undefined && isCompleted && work.calls === 0;
      if (isLast) health.completedLate(binding.inFlight, now, this.isWorkWaiting);
      this.pump();
    };
  }

  /** A call that has failed is charged too, or bad input would be free. */
  #charge({ token, work }: Slot, call: TimedCall, now: number): void {
    if (this.isWorkWaiting) this.accounts.charge(work.subject, call, this.#ranking.sessions(token, now), now);
    else this.accounts.clear();
  }

  /** Rejects all queued and future operations. */
  close(): void {
    this.#isClosed = true;
    this.#selfTests.endAll();
    this.pump();
  }

  /** Waits for a removed token's slots to be released, then drops its state. Polls, to keep `release` cheap. */
  async forget(token: TokenAdapter): Promise<void> {
    while ((this.#taken.get(token) ?? 0) > 0) await pause(SWEEP_MS);
    this.#taken.delete(token);
    this.#health.delete(token);
  }

  /** Serves queued operations. Call it whenever a token's state changes. */
  pump(): void {
    this.#queues.pump();
  }

  #take(
    { token, object, permitted }: Binding,
    { subject, operation, context }: Pick<TokenRequest, 'subject' | 'operation' | 'context'>,
    queuedAt: number,
    now: number,
  ): Slot {
    if (this.#queues.size === 0 && now - this.#takenAt > IDLE_MS) this.#forgetLimits(now);
    this.#takenAt = now;
    const before = this.#inFlight(token);
    this.#taken.set(token, (this.#taken.get(token) ?? 0) + 1);
    const health = this.health(token, now);
    const inFlight = health.given(now, before, token.capacity, operation);
    const work = health.calls.pending.reserve(subject, operation?.version.id, now);
    const { deadline } = context;
    return { token, object, permitted, inFlight, work, health, deadline, timeMs: deadline - queuedAt };
  }

  #forgetLimits(now: number): void {
    for (const [token, { calls }] of this.#health) if (this.#inFlight(token) === 0) calls.limit.expire(now);
  }

  /** Includes operations that the worker is still running after their callers gave up. */
  #inFlight(token: TokenAdapter): number {
    return Math.max(this.#taken.get(token) ?? 0, token.inFlight);
  }

  /** Returns the bindings to choose from, or a self-test after which to look again. */
  #candidates(request: TokenRequest, now: number): readonly Binding[] | Promise<void> {
    if (this.#isClosed) throw brokerShuttingDown();
    const { version } = request;
    const isEligible = ({ token }: OnToken): boolean => this.#isEligible(token, request, now);
    const bound = this.#bound(version);
    const proven = bound.every(isEligible) ? bound : bound.filter(isEligible);
    if (version !== undefined && proven.length < version.objects.length) {
      const due = this.#keys.dueTests(version).filter(isEligible);
      if (due.length > 0) return this.#testOnDemand(request, proven, due);
    }
    if (proven.length === 0) throw noUsableTokenFailure(version, this.#keys);
    const preferred = this.#preferred(proven, request, now);
    return preferred.length === proven.length
      ? preferred
      : this.#withOverflow(preferred, proven, request, now);
  }

  /** Adds the slow tokens that can answer in time, unless they are further away than the preferred ones. */
  #withOverflow(
    preferred: readonly Binding[],
    proven: readonly Binding[],
    { context, except, operation }: TokenRequest,
    now: number,
  ): readonly Binding[] {
    const timeMs = (context.deadline - now) / OVERFLOW_MARGIN;
    const slow = proven.filter((binding) => {
      const { token } = binding;
      if (token === except || preferred.includes(binding)) return false;
      if (this.fitness.of(token, undefined, operation, now) !== FITNESS.slow) return false;
      return this.fitness.within(timeMs, token, undefined, operation, now) === FITNESS.fit;
    });
    if (slow.length === 0) return preferred;
    const near = this.#keys.regions.nearest([...preferred, ...slow]);
    return [...preferred, ...slow.filter((binding) => near.includes(binding))];
  }

  /** Starts the due tests. The request waits only if the version is proven on none of the tokens that it prefers. */
  #testOnDemand(
    request: TokenRequest,
    proven: readonly Binding[],
    due: readonly DueTest[],
  ): readonly Binding[] | Promise<void> {
    const tests = due.map(({ token, isRetest, run }) => ({ token, isRetest, ended: run(request.subject) }));
    // A token that has failed the version is worth waiting for only as a last resort.
    const hasAlternative = proven.some(({ token }) => token !== request.except);
    const promising = hasAlternative ? tests.filter(({ isRetest }) => !isRetest) : tests;
    const preferred = this.#preferred([...proven, ...promising], request, performance.now());
    const ready = proven.filter((binding) => preferred.includes(binding));
    if (ready.length > 0) return ready;
    return Promise.race(tests.map(({ ended }) => ended));
  }

  #preferred<T extends OnToken>(
    eligible: readonly T[],
    { except, operation }: TokenRequest,
    now: number,
  ): readonly T[] {
    const all = this.#fittest(this.#withoutFailed(eligible, except, operation, now), operation, now);
    const others = except !== undefined && all.length > 1 ? all.filter(({ token }) => token !== except) : all;
    return this.#keys.regions.nearest(others);
  }

  /** A slow token is a better retry than the one that has just failed. */
  #withoutFailed<T extends OnToken>(
    all: readonly T[],
    failed: TokenAdapter | undefined,
    operation: KeyOperation | undefined,
    now: number,
  ): readonly T[] {
    if (failed === undefined) return all;
    const working = all.filter(
      ({ token }) => token !== failed && this.fitness.of(token, undefined, operation, now) < FITNESS.failing,
    );
    return working.length === 0 ? all : working;
  }

  /** Even a token that is too slow or failing is a last resort, because it may have recovered since its last test. */
  #fittest<T extends OnToken>(
    all: readonly T[],
    operation: KeyOperation | undefined,
    now: number,
  ): readonly T[] {
    if (all.length === 1) return all;
    const fitnessOf = ({ token }: OnToken): Fitness => this.fitness.of(token, undefined, operation, now);
    if (all.every((one) => fitnessOf(one) === FITNESS.fit)) return all;
    const best = Math.min(...all.map(fitnessOf));
    return all.filter((one) => fitnessOf(one) === best);
  }

  /** Without a version, any token will do. */
  #bound(version: KeyVersion | undefined): readonly Binding[] {
    if (version !== undefined) return this.#keys.bindings(version.id);
    return this.#keys.tokens.map((token) => ({ token, object: 0, permitted: undefined }));
  }

  #isEligible(token: TokenAdapter, { only }: Pick<TokenRequest, 'only'>, now: number): boolean {
    if (only !== undefined && !only.has(token.info?.serial ?? '')) return false;
    return this.fitness.of(token, undefined, undefined, now) !== FITNESS.unable;
  }
}

function isSlot(binding: Binding): binding is Slot {
  return 'inFlight' in binding;
}
