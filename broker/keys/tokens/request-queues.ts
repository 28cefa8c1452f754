/** Holds the requests that wait for a token, shares the tokens' time among their workloads, and refuses those that are too late. */

import type { OperationContext, TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { Failure } from '../../common/errors/failure.ts';
import { FairQueue } from '../../common/fair-queue.ts';
import type { KeyVersion } from '../key-catalog.ts';
import type { KeyOperation } from '../key-self-test.ts';
import type { Binding } from '../token-keys.ts';
import { LateRequests, lacksMargin, type Place, type QueuedRequest } from './late-requests.ts';
import { Floods } from './sharing/floods.ts';
import type { TimeAccounts } from './sharing/time-accounts.ts';
import type { TokenRanking } from './token-ranking.ts';

export interface TokenRequest {
  readonly subject: string;
  readonly version: KeyVersion | undefined;
  /** `started` is when the request reached the broker. */
  readonly context: OperationContext & { readonly started?: number };
  readonly except: TokenAdapter | undefined;
  readonly only: ReadonlySet<string> | undefined;
  readonly operation: KeyOperation | undefined;
}

interface Sources {
  readonly ranking: TokenRanking;
  readonly accounts: TimeAccounts;
  readonly weightOf: (subject: string) => number;
  /** Returns the bindings to choose from, or a self-test after which to look again. @throws Failure */
  readonly candidates: (request: TokenRequest, now: number) => readonly Binding[] | Promise<void>;
  readonly chooseAfter: (selfTest: Promise<void>, request: TokenRequest) => Promise<Binding>;
  readonly take: (binding: Binding, request: TokenRequest, queuedAt: number, now: number) => Binding;
}

interface Waiting extends QueuedRequest {
  readonly request: TokenRequest;
  readonly resolve: (binding: Binding | Promise<Binding>) => void;
  readonly reject: (failure: Failure) => void;
  /** True if it came before its workload's queued requests, and has had a turn. */
  readonly isResumed: boolean;
  isOver: boolean;
}

/** Operations waiting for one set of tokens. */
interface Queue {
  readonly items: FairQueue<Waiting>;
  readonly late: LateRequests;
  /** The time that has been billed here, with each bill divided among the waiting workloads. */
  given: number;
  /** Operations served since `since`, which gives the queue's recent throughput. */
  served: number;
  since: number;
}

export const MAX_WAITING_PER_WORKLOAD = 2048;
const MAX_WAITING = 16_384;
export const SWEEP_MS = 25;
const RATE_WINDOW_MS = 1000;
/** A flood lengthens the estimates, so they refuse a bystander's request only in this last share of its time. */
const BYSTANDER_SHARE = 1 / 4;
const CHEAP_SHARE = 1 / 4;

/** Invariants: an operation leaves its queue exactly once; an expired or cancelled operation never reaches a token. */
export class RequestQueues {
  readonly floods = new Floods();
  readonly #sources: Sources;
  /** One queue per set of tokens, so that work for a stuck token does not block work for others. */
  readonly #queues = new Map<string, Queue>();
  /** The `given` of the queue served last. A newly active queue starts from it. */
  #given = 0;
  #size = 0;
  #sweep: NodeJS.Timeout | undefined;

  constructor(sources: Sources) {
    this.#sources = sources;
  }

  get size(): number {
    return this.#size;
  }

  isEmpty(name: string): boolean {
    return (this.#queues.get(name)?.items.size ?? 0) === 0;
  }

  /** Resolves when the request has its turn. @throws Failure BUSY */
  add(name: string, request: TokenRequest, candidates: readonly Binding[], now: number): Promise<Binding> {
    const queue = this.#queues.getOrInsertComputed(name, () => this.#newQueue(now));
    const { subject, context } = request;
    const { deadline } = context;
    const first = queue.items.firstOf(subject);
    // The second half of a re-encryption must not wait behind later requests, or its first half was wasted.
    const isResumed = first !== undefined && isOlder(request, first.request);
    const isBystander = this.#isBystander(subject, now);
    const needMs = this.#needMs(request, candidates, deadline - now, isBystander, now);
    // The queue's pace is that of the flood, whose calls may be far costlier.
    const isWaitKnown = first !== undefined && !isResumed && needMs > 0 && !isBystander;
    const waitMs = isWaitKnown ? this.#leastWaitMs(queue, subject, candidates, now) : 0;
    if (needMs > 0 && now + waitMs + needMs > deadline) {
      throw this.#tooLate(queue, { request, queuedAt: now, deadline }, needMs, now);
    }
    if (this.#size >= MAX_WAITING || queue.items.lengthOf(subject) >= MAX_WAITING_PER_WORKLOAD) {
      throw new Failure('BUSY', 'too much work is waiting for the token: slow down and try again', {
        because: 'token-overloaded',
      });
    }
    if (queue.items.size === 0) {
      queue.given = Math.max(queue.given, this.#given);
      queue.served = 0;
      queue.since = now;
    }
    this.#size++;
    this.#sweep ??= setInterval(() => this.#sweepAll(), SWEEP_MS);
    return new Promise((resolve, reject) =>
      queue.items.push(
        subject,
        { queuedAt: now, deadline, request, resolve, reject, isResumed, isOver: false },
        isResumed,
      ),
    );
  }

  /** Serves the requests for which a token has room. */
  pump(): void {
    if (this.#size === 0) return;
    while (this.#serveNext());
    this.#tidy();
  }

  #newQueue(now: number): Queue {
    const { accounts, weightOf } = this.#sources;
    const billOf = (subject: string): number => {
      const ms = accounts.bill(subject, 'pool');
      this.#given = Math.max(this.#given, queue.given);
      // The served workload is not among `flows` at this moment.
      queue.given += ms / (items.flows + 1);
      return ms;
    };
    const items = new FairQueue<Waiting>(weightOf, { billOf, credit: () => accounts.creditMs });
    const queue: Queue = { items, late: new LateRequests(), given: this.#given, served: 0, since: now };
    return queue;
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
    let outcome: boolean | 'dropped' = 'dropped';
    try {
      if (!rejectIfExpired(waiting)) outcome = this.#dispatch(waiting, queue, flows);
    } catch (error) {
      waiting.reject(
        error instanceof Failure ? error : new Failure('INTERNAL', 'internal error', { cause: error }),
      );
    }
    if (outcome !== false) this.#size--;
    return outcome;
  }

  /** @throws Failure */
  #dispatch(waiting: Waiting, queue: Queue, flows: number): boolean {
    const { request, queuedAt } = waiting;
    const now = performance.now();
    const candidates = this.#sources.candidates(request, now);
    if (candidates instanceof Promise) {
      waiting.resolve(this.#sources.chooseAfter(candidates, request));
      return true;
    }
    const place = this.#placeOf(waiting, now);
    const needMs = this.#needMs(request, candidates, waiting.deadline - queuedAt, place === 'bystander', now);
    if (queue.late.isTooLate(waiting, needMs, now, place)) throw this.#tooLate(queue, waiting, needMs, now);
    // A quiet workload's turn comes soon, so another's backlog neither sends it to a slower token nor refuses it.
    const own = queue.items.lengthOf(request.subject);
    const backlog = Math.min(queue.items.size, own * flows);
    const isQuiet = own === 1 && backlog < queue.items.size;
    const binding = this.#sources.ranking.best(candidates, request, backlog - 1, queuedAt, now);
    if (binding === undefined) return false;
    if (!isQuiet && place === 'ordinary') this.#requireMargin(binding.token, waiting, queue, now);
    countServed(queue, now);
    waiting.resolve(this.#sources.take(binding, request, queuedAt, now));
    return true;
  }

  #placeOf({ request, isResumed }: Waiting, now: number): Place {
    if (this.#isBystander(request.subject, now)) return 'bystander';
    if (isResumed) return 'resumed';
    return this.#size === 1 ? 'last' : 'ordinary';
  }

  /** A costly workload's calls lengthen a cheap one's before any request is refused. */
  #isBystander(subject: string, now: number): boolean {
    if (this.floods.isFlooding(subject, now)) return false;
    return this.floods.isActive(now) || this.#sources.accounts.cheapness(subject) < CHEAP_SHARE;
  }

  /** Returns the time that the request needs on a token, or 0 if that is unknown. */
  #needMs(
    request: TokenRequest,
    candidates: readonly Binding[],
    timeMs: number,
    isBystander: boolean,
    now: number,
  ): number {
    const { ranking, accounts } = this.#sources;
    const { subject, operation } = request;
    const ms = ranking.leastMs(candidates, operation, timeMs, now);
    if (isBystander) {
      const share = accounts.cheapness(subject) * BYSTANDER_SHARE;
      return Math.min(ms, share * timeMs);
    }
    if (!this.floods.isActive(now)) return ms;
    // A costly flood gets too few turns to keep an estimate of its key.
    return Math.max(ms, Math.min(accounts.callMs(subject), timeMs / 2));
  }

  /** Under overload, a request that just fits the fastest token may not fit this one. @throws Failure BUSY */
  #requireMargin(token: TokenAdapter, waiting: Waiting, queue: Queue, now: number): void {
    if (!queue.late.isOverloaded(now)) return;
    const timeMs = waiting.deadline - waiting.queuedAt;
    const answerMs = this.#sources.ranking.answerMs(token, waiting.request.operation, timeMs, now);
    if (answerMs === 0 || !lacksMargin(waiting, answerMs, now)) return;
    throw this.#tooLate(queue, waiting, answerMs, now);
  }

  #tooLate(
    queue: Queue,
    refused: QueuedRequest & Pick<Waiting, 'request'>,
    needMs: number,
    now: number,
  ): Failure {
    queue.late.noteRefusal(refused, needMs, now);
    this.floods.noteRefusal(refused.request.subject, refused.deadline - refused.queuedAt, now);
    return new Failure('BUSY', 'so much work waits for the token that the deadline cannot be met', {
      because: 'token-overloaded',
    });
  }

  /** Returns a lower bound, in milliseconds, on the wait of an operation that `subject` queues now. */
  #leastWaitMs(queue: Queue, subject: string, candidates: readonly Binding[], now: number): number {
    const { ranking, accounts } = this.#sources;
    const perMs = ranking.throughput(candidates, now);
    if (perMs === undefined) return 0;
    const ahead = queue.items.ahead(subject) * accounts.cheapness(subject);
    return ahead / Math.max(perMs, queue.served / Math.max(1, now - queue.since));
  }

  #sweepAll(): void {
    for (const queue of this.#queues.values()) {
      const before = queue.items.size;
      queue.items.sweep(rejectIfExpired);
      this.#size -= before - queue.items.size;
    }
    this.pump();
    this.#tidy();
  }

  #tidy(): void {
    if (this.#size > 0) return;
    this.#queues.clear();
    this.#given = 0;
    clearInterval(this.#sweep);
    this.#sweep = undefined;
  }
}

function isOlder(one: TokenRequest, other: TokenRequest): boolean {
  return (one.context.started ?? 0) < (other.context.started ?? 0);
}

function countServed(queue: Queue, now: number): void {
  queue.served++;
  if (now - queue.since <= RATE_WINDOW_MS) return;
  queue.served /= 2;
  queue.since = (queue.since + now) / 2;
}

function rejectIfExpired(waiting: Waiting): boolean {
  const { context } = waiting.request;
  if (waiting.isOver) return true;
  if (context.signal?.aborted === true) waiting.reject(new Failure('CANCELLED', 'the caller went away'));
  else if (context.deadline <= performance.now()) {
    waiting.reject(new Failure('DEADLINE_EXCEEDED', 'the deadline passed while waiting for a token'));
  } else return false;
  waiting.isOver = true;
  return true;
}
