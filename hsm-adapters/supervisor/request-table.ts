/** The requests that a worker has not answered yet, with the deadline of each. */

import {
  AdapterError,
  type AdapterReason,
  type CancelSignal,
  type OperationContext,
  type Performed,
  type TokenTrace,
} from '../adapter.ts';
import type { Timers } from '../processes/child-process.ts';
import { FrameError } from '../processes/frame-channel.ts';
import { MOMENT_BYTES, readMoment } from '../processes/shared-clock.ts';
import { UnderWay } from '../processes/under-way.ts';
import { type WorkerFailure, WorkerFrame } from '../protocol/worker-frames.ts';
import type { MeteredObject } from './use-meter.ts';

/** Turns the payload of Done or DoneJson into the result. A throw ends the worker. */
export type Decode<T> = (payload: Buffer) => T;

interface Pending {
  readonly resolve: (result: unknown) => void;
  readonly reject: (error: AdapterError) => void;
  readonly decode: Decode<unknown>;
  /** Done or DoneJson. */
  readonly answer: number;
  /** On the timers' clock; Infinity for none. */
  readonly deadline: number;
  /** Unanswered by then, the module hangs. Moved while key administration holds up the worker. */
  hangsAt: number;
  readonly signal: CancelSignal | undefined;
  readonly trace: TokenTrace | undefined;
  onAbort: (() => void) | undefined;
  isAborted: boolean;
  /** The caller has its answer; the worker still owes one. */
  isSettled: boolean;
  /** Of a request that uses a key: where it is counted, and how many calls it can make at most. */
  readonly metered: MeteredObject | undefined;
  readonly calls: number;
}

interface RequestTableEvents {
  /** Tells the worker to leave a request undone if it has not begun. */
  cancel(id: number): void;
  /** A request went unanswered for longer than the module may take. Called once until `failAll`. */
  hangs(): void;
}

/**
 * What the worker was asked and has not answered. Owned by one token's supervisor.
 *
 * One timer serves all requests: it is set to the earliest instant that matters, and looks at the whole table when
 * it fires. A request that is answered in time costs no timer of its own, and the table is bounded by its owner.
 */
export class RequestTable {
  readonly #timers: Timers;
  readonly #events: RequestTableEvents;
  readonly #pending = new UnderWay<Pending>();
  #operations = 0;
  #administrations = 0;
  /** Meaningful while `#administrations` is not 0. */
  #administrationUntil = 0;
  #cancelTimer: (() => void) | undefined;
  #timerAt = Number.POSITIVE_INFINITY;
  #isHanging = false;
  readonly #whenNoOperations: (() => void)[] = [];

  constructor(timers: Timers, events: RequestTableEvents) {
    this.#timers = timers;
    this.#events = events;
  }

  /** Key use that the worker has not answered. */
  get operations(): number {
    return this.#operations;
  }

  get administrations(): number {
    return this.#administrations;
  }

  /** Resolves when the worker owes no answer to key use, or after `limitMs`. Only while it owes some. */
  untilNoOperations(limitMs: number): Promise<void> {
    return new Promise((resolve) => {
      this.#whenNoOperations.push(this.#timers.after(limitMs, resolve), resolve);
    });
  }

  /**
   * Enters a key use; `send` puts the frame with that id on the pipe, and is not called when it is too late already.
   * Rejects with DEADLINE_EXCEEDED, CANCELLED, or what the worker answers.
   */
  operation<T>(
    context: OperationContext,
    hangLimitMs: number,
    decode: Decode<T>,
    send: (id: number, millisecondsLeft: number) => void,
    metered?: MeteredObject,
    calls = 1,
  ): Promise<T> {
    const { deadline, signal } = context;
    const now = this.#timers.now();
    if (signal?.aborted === true) return Promise.reject(failed('CANCELLED', 'no'));
    const left = deadline - now;
    if (left <= 0) return Promise.reject(failed('DEADLINE_EXCEEDED', 'no'));
    return new Promise<T>((resolve, reject) => {
      const pending: Pending = {
        resolve: resolve as (result: unknown) => void,
        reject,
        decode,
        answer: WorkerFrame.Done,
        deadline,
        hangsAt:
          this.#administrations > 0
            ? Math.max(now + hangLimitMs, this.#administrationUntil)
            : now + hangLimitMs,
        signal,
        trace: context.trace,
        onAbort: undefined,
        isAborted: false,
        isSettled: false,
        metered,
        calls,
      };
      const id = this.#pending.add(pending);
      try {
        send(id, workerMilliseconds(left));
      } catch (cause) {
        this.#pending.take(id);
        if (!(cause instanceof FrameError)) throw cause;
        reject(new AdapterError('REQUEST_INVALID', cause.message, { performed: 'no', cause }));
        return;
      }
      this.#operations += 1;
      metered?.asked(calls, context.isOwn === true);
      if (signal !== undefined) {
        const onAbort = (): void => this.#abort(id, pending);
        pending.onAbort = onAbort;
        signal.addEventListener('abort', onAbort, { once: true });
      }
      this.#wakeBy(Math.min(deadline, pending.hangsAt));
    });
  }

  /** Enters an act of key administration: no deadline of a caller's, only the one after which the module hangs. */
  administration<T>(limitMs: number, decode: Decode<T>, send: (id: number) => void): Promise<T> {
    return new Promise<T>((resolve, reject) => {
      const hangsAt = this.#timers.now() + limitMs;
      const id = this.#pending.add({
        resolve: resolve as (result: unknown) => void,
        reject,
        decode,
        answer: WorkerFrame.DoneJson,
        deadline: Number.POSITIVE_INFINITY,
        hangsAt,
        signal: undefined,
        trace: undefined,
        onAbort: undefined,
        isAborted: false,
        isSettled: false,
        metered: undefined,
        calls: 0,
      });
      try {
        send(id);
      } catch (cause) {
        this.#pending.take(id);
        throw cause;
      }
      this.#administrations += 1;
      this.#administrationUntil = hangsAt;
      // It runs on the worker's main thread: what waits behind it is slow, and does not hang before it does.
      for (const [, pending] of this.#pending) pending.hangsAt = Math.max(pending.hangsAt, hangsAt);
      this.#wakeBy(hangsAt);
    });
  }

  /** Takes the moments off a Done that is `TIMED`. @returns the result. @throws when nobody asked for them, or they are cut short */
  timed(id: number, payload: Buffer): Buffer {
    const pending = this.#pending.get(id);
    if (pending?.trace === undefined) throw new FrameError('token worker: times that nobody asked for');
    const [began, ended] = [readMoment(payload, 0), readMoment(payload, MOMENT_BYTES)];
    if (!pending.isSettled) pending.trace.called(began, ended);
    return payload.subarray(2 * MOMENT_BYTES);
  }

  /** Done or DoneJson. Throws a FrameError when nobody asked for it. */
  done(type: number, id: number, payload: Buffer): void {
    const pending = this.#pending.get(id);
    if (pending === undefined || pending.answer !== type)
      throw new FrameError('token worker: an answer to no question');
    const result = pending.decode(payload);
    pending.metered?.done(pending.calls);
    this.#remove(id, pending);
    if (pending.isSettled) return;
    if (pending.isAborted) this.#rejectWith(pending, failed('CANCELLED', 'unknown'));
    else {
      this.#settle(pending);
      pending.resolve(result);
    }
  }

  failed(id: number, failure: WorkerFailure): void {
    const pending = this.#pending.get(id);
    if (pending === undefined) throw new FrameError('token worker: an answer to no question');
    // A token may count a call that it refused.
    pending.metered?.failed(pending.calls, failure.performed !== 'no' || failure.ckr !== undefined);
    this.#remove(id, pending);
    if (pending.isSettled) return;
    const { reason, performed, message, ckr } = failure;
    this.#rejectWith(
      pending,
      pending.isAborted && reason !== 'CANCELLED'
        ? new AdapterError('CANCELLED', message, { performed, ckr })
        : new AdapterError(reason, message, { performed, ckr }),
    );
  }

  /** The worker is gone: nothing of what it was asked will be answered, and any of it may have happened. */
  failAll(message: string): void {
    const all = this.#pending.takeAll();
    this.#operations = 0;
    this.#tellOfNoOperations();
    this.#administrations = 0;
    this.#isHanging = false;
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
    this.#timerAt = Number.POSITIVE_INFINITY;
    for (const pending of all) {
      pending.metered?.failed(pending.calls, true);
      if (pending.isSettled) continue;
      const reason = pending.isAborted ? 'CANCELLED' : 'TOKEN_UNREACHABLE';
      this.#rejectWith(pending, new AdapterError(reason, message, { performed: 'unknown' }));
    }
  }

  #abort(id: number, pending: Pending): void {
    pending.isAborted = true;
    this.#events.cancel(id);
  }

  #remove(id: number, pending: Pending): void {
    this.#pending.take(id);
    if (pending.answer === WorkerFrame.Done) this.#operations -= 1;
    else this.#administrations -= 1;
    this.#tellOfNoOperations();
  }

  #tellOfNoOperations(): void {
    if (this.#operations > 0 || this.#whenNoOperations.length === 0) return;
    for (const tell of this.#whenNoOperations.splice(0)) tell();
  }

  #rejectWith(pending: Pending, error: AdapterError): void {
    this.#settle(pending);
    pending.reject(error);
  }

  #settle(pending: Pending): void {
    pending.isSettled = true;
    if (pending.onAbort !== undefined) pending.signal?.removeEventListener('abort', pending.onAbort);
  }

  #wakeBy(at: number): void {
    if (at >= this.#timerAt) return;
    this.#cancelTimer?.();
    this.#timerAt = at;
    this.#cancelTimer = this.#timers.after(Math.max(0, Math.ceil(at - this.#timers.now())), () =>
      this.#sweep(),
    );
  }

  #sweep(): void {
    this.#cancelTimer = undefined;
    this.#timerAt = Number.POSITIVE_INFINITY;
    const now = this.#timers.now();
    let next = Number.POSITIVE_INFINITY;
    let hangs = false;
    for (const [id, pending] of this.#pending) {
      if (!pending.isSettled && pending.deadline <= now) {
        this.#rejectWith(pending, failed(pending.isAborted ? 'CANCELLED' : 'DEADLINE_EXCEEDED', 'unknown'));
        if (!pending.isAborted) this.#events.cancel(id);
      }
      if (!pending.isSettled) next = Math.min(next, pending.deadline);
      if (pending.hangsAt <= now) hangs = true;
      else next = Math.min(next, pending.hangsAt);
    }
    if (next < Number.POSITIVE_INFINITY) this.#wakeBy(next);
    if (hangs && !this.#isHanging) {
      this.#isHanging = true;
      this.#events.hangs();
    }
  }
}

const MAX_MILLISECONDS = 0x7fffffff;

/** The worker is told a little less than there is: its word that nothing was done then arrives in time to be believed. */
function workerMilliseconds(left: number): number {
  return Math.min(MAX_MILLISECONDS, Math.max(1, Math.floor(left - Math.min(30, left / 5))));
}

const MESSAGES = {
  DEADLINE_EXCEEDED: 'the deadline passed',
  CANCELLED: 'cancelled',
} as const satisfies Partial<Record<AdapterReason, string>>;

function failed(reason: keyof typeof MESSAGES, performed: Performed): AdapterError {
  return new AdapterError(reason, MESSAGES[reason], { performed });
}
