/** Load-balances operations across tokens, and queues them when the tokens are full. */

import { setTimeout as pause } from 'node:timers/promises';
import type { OperationContext, TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { brokerShuttingDown, Failure } from '../../common/errors/failure.ts';
import { FairQueue } from '../../common/fair-queue.ts';
import type { Freezes } from '../../state/freezes.ts';
import type { KeyVersion } from '../key-catalog.ts';
import type { KeyOperation } from '../key-self-test.ts';
import type { Binding, DueTest, TokenKeys } from '../token-keys.ts';
import { LateRequests, lacksMargin, type QueuedRequest } from './late-requests.ts';
import { MacDisagreements } from './mac-disagreements.ts';
import { noUsableTokenFailure, placementOf } from './placement.ts';
import { SelfTestWaits } from './self-test-waits.ts';
import { FITNESS, type Fitness, TokenFitness } from './token-fitness.ts';
import { type Circuit, type InFlightOperation, TokenHealth, verdictOf } from './token-health.ts';
import { type Mark, operationName, type TokenMarks } from './token-marks.ts';
import { DOUBTFUL_SERVICE_MS, PIPELINING, TokenRanking } from './token-ranking.ts';
import { TokenTrials } from './token-trials.ts';

interface TokenRequest {
  readonly subject: string;
  readonly version: KeyVersion | undefined;
  readonly context: OperationContext;
  readonly except: TokenAdapter | undefined;
  readonly only: ReadonlySet<string> | undefined;
  readonly operation: KeyOperation | undefined;
}

/** Asks for a free session on another token than `beside`. */
export interface SpareRequest extends Omit<TokenRequest, 'except'> {
  readonly beside: TokenAdapter;
  /** True if the token must be a peer: as near as `beside`, and about as fast. */
  readonly needsPeer: boolean;
  /** What `beside` does for the request, if that is not `operation`. */
  readonly besideOperation?: KeyOperation | undefined;
  readonly accepts?: ((token: TokenAdapter) => boolean) | undefined;
}

interface Waiting extends QueuedRequest {
  readonly request: TokenRequest;
  readonly resolve: (binding: Binding | Promise<Binding>) => void;
  readonly reject: (failure: Failure) => void;
  isOver: boolean;
}

/** Operations waiting for one set of tokens. `given` counts those served, each divided by the waiting workloads. */
interface Queue {
  readonly items: FairQueue<Waiting>;
  readonly late: LateRequests;
  given: number;
  /** Operations served since `since`, which gives the queue's recent throughput. */
  served: number;
  since: number;
}

type OnToken = Pick<Binding, 'token'>;

/** A reserved slot at a token. */
interface Slot extends Binding {
  readonly inFlight: InFlightOperation;
}

export interface TokenLoad {
  /** Milliseconds per operation on one session; 0 before the first. */
  readonly serviceMs: number;
  readonly circuit: Circuit;
  /** Error counts since the broker started, by CKR name or else by reason. */
  readonly errors: ReadonlyMap<string, number>;
  readonly marks: readonly Mark[];
}

const MAX_WAITING_PER_WORKLOAD = 2048;
const MAX_WAITING = 16_384;
/** A second attempt may pass this many queued requests. Under overload, it would only take another request's result. */
const SHORT_QUEUE = 8;
const SWEEP_MS = 25;
const RATE_WINDOW_MS = 1000;
/** A slow token takes a request that a fit one could serve later only if it has this many times its last trial left. */
const OVERFLOW_MARGIN = 1.5;
/** A peer usually takes at most this factor longer, plus a margin for the noise in measuring a fast token. */
const PEER_FACTOR = 3;
const PEER_MARGIN_MS = 5;

/**
 * Selects a token for each operation by health and load. Workloads share capacity by weighted fair queuing, so one that
 * floods the pool delays only itself.
 *
 * Invariants: a binding from `choose` holds its slot until `release`; an operation leaves the queue exactly once; an
 * expired or cancelled operation never reaches a token.
 */
export class TokenPool {
  readonly marks: TokenMarks;
  readonly fitness: TokenFitness;
  readonly disagreements = new MacDisagreements();
  readonly #keys: TokenKeys;
  readonly #trials: TokenTrials;
  readonly #ranking: TokenRanking;
  readonly #weightOf: (subject: string) => number;
  /** One queue per set of tokens, so that work for a stuck token does not block work for others. */
  readonly #queues = new Map<string, Queue>();
  /** The `given` of the queue served last. A newly active queue starts from it. */
  #given = 0;
  readonly #taken = new Map<TokenAdapter, number>();
  readonly #health = new Map<TokenAdapter, TokenHealth>();
  readonly #selfTests = new SelfTestWaits(MAX_WAITING_PER_WORKLOAD);
  #waiting = 0;
  #sweep: NodeJS.Timeout | undefined;
  #isClosed = false;

  constructor(
    keys: TokenKeys,
    freezes: Freezes,
    marks: TokenMarks,
    weightOf: (subject: string) => number = () => 1,
  ) {
    this.marks = marks;
    this.#keys = keys;
    this.#weightOf = weightOf;
    const healthOf = (token: TokenAdapter, now?: number): TokenHealth => this.health(token, now);
    const fitness = new TokenFitness({ keys, freezes, marks, healthOf });
    this.fitness = fitness;
    this.#ranking = new TokenRanking(healthOf, (token) => this.#inFlight(token));
    this.#trials = new TokenTrials({ keys, marks, fitness, healthOf, changed: () => this.pump() });
  }

  get waiting(): number {
    return this.#waiting;
  }

  protected get isWorkWaiting(): boolean {
    return this.#waiting > 0;
  }

  /** True if an operation waits for a session, here or in a worker. */
  get hasBacklog(): boolean {
    if (this.#waiting > 0) return true;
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
    let queue = this.#queues.get(name);
    if (queue === undefined || queue.items.size === 0) {
      const free = this.#ranking.best(candidates, request, 0, now, now);
      if (free !== undefined) return this.#take(free, request.operation, now);
    }
    if (queue === undefined) {
      const items = new FairQueue<Waiting>(this.#weightOf);
      queue = { items, late: new LateRequests(), given: this.#given, served: 0, since: now };
      this.#queues.set(name, queue);
    }
    return this.#enqueue(queue, request, candidates, now);
  }

  /** An operation that is slow somewhere has fewer tokens to wait for, and must not hold up the others. */
  #queueName({ version, only, operation }: TokenRequest, now: number): string {
    const placement = only === undefined ? placementOf(version) : [...only].sort().join(' ');
    if (operation === undefined) return placement;
    const isSlow = (token: TokenAdapter): boolean =>
      this.health(token, now).slowOperations.of(operation) !== undefined;
    return this.#keys.tokens.some(isSlow) ? `${placement} ${operationName(operation)}` : placement;
  }

  #enqueue(
    queue: Queue,
    request: TokenRequest,
    candidates: readonly Binding[],
    now: number,
  ): Promise<Binding> {
    const { subject, context, operation } = request;
    const { deadline } = context;
    const needMs = this.#ranking.leastMs(candidates, operation, deadline - now, now);
    if (needMs > 0 && now + this.#leastWaitMs(queue, subject, candidates, now) + needMs > deadline) {
      throw tooLate(queue, { queuedAt: now, deadline }, needMs, now);
    }
    if (this.#waiting >= MAX_WAITING || queue.items.lengthOf(subject) >= MAX_WAITING_PER_WORKLOAD) {
      throw new Failure('BUSY', 'too much work is waiting for the token: slow down and try again', {
        because: 'token-overloaded',
      });
    }
    if (queue.items.size === 0) {
      queue.given = Math.max(queue.given, this.#given);
      queue.served = 0;
      queue.since = now;
    }
    this.#waiting++;
    this.#sweep ??= setInterval(() => this.#sweepAll(), SWEEP_MS);
    return new Promise((resolve, reject) =>
      queue.items.push(subject, { queuedAt: now, deadline, request, resolve, reject, isOver: false }),
    );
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
      this.health(token, now).verdictOn(request.operation)?.ms ?? this.#ranking.serviceMs(token, now);
    const [fastest] = this.#keys.regions.nearest(free).toSorted((a, b) => costOf(a) - costOf(b));
    return fastest && this.#take(fastest, request.operation, now);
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

  /** Reserves a slot for one more call on a token that has just served the request, even if the token is full. */
  again(token: TokenAdapter, operation: KeyOperation): Binding | undefined {
    const binding = this.fitness.bindingOn(token, operation.version);
    return binding && this.#take(binding, operation, performance.now());
  }

  /** The fastest token may never have a free session, because it gets work first. A second attempt may then follow that work. */
  #spareOthers(request: SpareRequest, now: number): readonly Binding[] {
    const free = this.#others(request, (token) => this.#inFlight(token) < token.capacity, now);
    if (free.length > 0 || request.needsPeer || this.#waiting > SHORT_QUEUE) return free;
    return this.#others(request, (token) => this.#ranking.answersAfterBacklog(token, request, now), now);
  }

  #others(request: SpareRequest, hasRoom: (token: TokenAdapter) => boolean, now: number): readonly Binding[] {
    const { version, operation, context, beside, needsPeer } = request;
    const timeMs = needsPeer ? 0 : context.deadline - now;
    return this.#bound(version).filter(({ token }) => {
      if (token === beside || !hasRoom(token) || this.#isOccupied(token, now)) return false;
      if (request.accepts?.(token) === false) return false;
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
      const hasRunDry = error === undefined && token.inFlight === 0 && this.#waiting > 0;
      health.adjustHeadroom(hasRunDry, token.capacity * (PIPELINING - 1));
    }
    this.pump();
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
    if (this.#waiting === 0) return;
    while (this.#serveNext());
    this.#tidy();
  }

  /** Serves the queue with the least service per workload, so that keys on few tokens are not starved. */
  #serveNext(): boolean {
    const queues =
      this.#queues.size === 1
        ? this.#queues.values()
        : [...this.#queues.values()].sort((a, b) => a.given - b.given);
    for (const queue of queues) {
      const { flows } = queue.items;
      if (queue.items.take((waiting) => this.#serve(waiting, queue, flows))) return true;
    }
    return false;
  }

  /** Returns true if `waiting` got a token or now waits for a self-test, and `dropped` if it was rejected. */
  #serve(waiting: Waiting, queue: Queue, flows: number): boolean | 'dropped' {
    const outcome = this.#rejectIfExpired(waiting) ? 'dropped' : this.#dispatch(waiting, queue, flows);
    if (outcome !== false) this.#waiting--;
    if (outcome !== true) return outcome;
    this.#given = Math.max(this.#given, queue.given);
    queue.given += 1 / flows;
    return true;
  }

  #dispatch(waiting: Waiting, queue: Queue, flows: number): boolean | 'dropped' {
    const { request } = waiting;
    const now = performance.now();
    let binding: Binding | undefined;
    try {
      const candidates = this.#candidates(request, now);
      if (candidates instanceof Promise) {
        waiting.resolve(this.#chooseAfter(candidates, request));
        return true;
      }
      const needMs = this.#ranking.leastMs(
        candidates,
        request.operation,
        waiting.deadline - waiting.queuedAt,
        now,
      );
      if (queue.late.isTooLate(waiting, needMs, now)) throw tooLate(queue, waiting, needMs, now);
      // A quiet workload's turn comes soon, so another's backlog neither sends it to a slower token nor refuses it.
      const own = queue.items.lengthOf(request.subject);
      const backlog = Math.min(queue.items.size, own * flows);
      const isQuiet = own === 1 && backlog < queue.items.size;
      binding = this.#ranking.best(candidates, request, backlog - 1, waiting.queuedAt, now);
      if (binding !== undefined && !isQuiet) this.#requireMargin(binding.token, waiting, queue, now);
    } catch (error) {
      waiting.reject(
        error instanceof Failure ? error : new Failure('INTERNAL', 'internal error', { cause: error }),
      );
      return 'dropped';
    }
    if (binding === undefined) return false;
    queue.served++;
    if (now - queue.since > RATE_WINDOW_MS) {
      queue.served /= 2;
      queue.since = (queue.since + now) / 2;
    }
    waiting.resolve(this.#take(binding, request.operation, now));
    return true;
  }

  /** Under overload, a request that just fits the fastest token may not fit this one. @throws Failure BUSY */
  #requireMargin(token: TokenAdapter, waiting: Waiting, queue: Queue, now: number): void {
    if (!queue.late.isOverloaded(now)) return;
    const timeMs = waiting.deadline - waiting.queuedAt;
    const answerMs = this.#ranking.answerMs(token, waiting.request.operation, timeMs, now);
    if (answerMs > 0 && lacksMargin(waiting, answerMs, now)) throw tooLate(queue, waiting, answerMs, now);
  }

  /** Returns a lower bound, in milliseconds, on the wait of an operation that `subject` queues now. */
  #leastWaitMs(queue: Queue, subject: string, candidates: readonly Binding[], now: number): number {
    let fastest = 0;
    for (const { token } of candidates) {
      const ms = this.health(token, now).recent.overallMs(now);
      if (ms === undefined) return 0;
      fastest += token.capacity / Math.max(ms, Number.MIN_VALUE);
    }
    return queue.items.ahead(subject) / Math.max(fastest, queue.served / Math.max(1, now - queue.since));
  }

  #rejectIfExpired(waiting: Waiting): boolean {
    const { context } = waiting.request;
    if (waiting.isOver) return true;
    if (context.signal?.aborted === true) waiting.reject(new Failure('CANCELLED', 'the caller went away'));
    else if (context.deadline <= performance.now())
      waiting.reject(new Failure('DEADLINE_EXCEEDED', 'the deadline passed while waiting for a token'));
    else return false;
    waiting.isOver = true;
    return true;
  }

  #sweepAll(): void {
    for (const queue of this.#queues.values()) {
      const before = queue.items.size;
      queue.items.sweep((waiting) => this.#rejectIfExpired(waiting));
      this.#waiting -= before - queue.items.size;
    }
    this.pump();
    this.#tidy();
  }

  #tidy(): void {
    if (this.#waiting > 0) return;
    this.#queues.clear();
    this.#given = 0;
    clearInterval(this.#sweep);
    this.#sweep = undefined;
  }

  #take({ token, object, permitted }: Binding, operation: KeyOperation | undefined, now: number): Slot {
    const before = this.#inFlight(token);
    this.#taken.set(token, (this.#taken.get(token) ?? 0) + 1);
    const inFlight = this.health(token, now).given(now, before, token.capacity, operation);
    return { token, object, permitted, inFlight };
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

function tooLate({ late }: Queue, request: QueuedRequest, needMs: number, now: number): Failure {
  late.noteRefusal(request, needMs, now);
  return new Failure('BUSY', 'so much work waits for the token that the deadline cannot be met', {
    because: 'token-overloaded',
  });
}
