/** Tracks a worker's pending requests and enforces their deadlines. */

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
import { InFlightRequests } from '../processes/in-flight-requests.ts';
import { pausedMs } from '../processes/pauses.ts';
import { readTimestamp, TIMESTAMP_BYTES } from '../processes/shared-clock.ts';
import { type WorkerFailure, WorkerFrame } from '../protocol/worker-frames.ts';
import type { MeteredObject } from './use-meter.ts';

/** Decodes the payload of Done or DoneJson. If it throws, the worker is killed. */
export type Decode<T> = (payload: Buffer) => T;

interface Pending {
  readonly resolve: (result: unknown) => void;
  readonly reject: (error: AdapterError) => void;
  readonly decode: Decode<unknown>;
  /** The expected reply type: Done or DoneJson. */
  readonly answer: number;
  /** On the clock of `Timers`, or Infinity for no deadline. */
  readonly deadline: number;
  /** The module counts as hung without a reply by this time. Ignored while a change may occupy the device. */
  hangsAt: number;
  readonly hangLimitMs: number;
  /** False for administration and for the broker's own input. */
  readonly isForCaller: boolean;
  readonly signal: CancelSignal | undefined;
  readonly trace: TokenTrace | undefined;
  /** From `OperationContext.sent`. */
  ended: ((isCompleted: boolean) => void) | undefined;
  onAbort: (() => void) | undefined;
  isAborted: boolean;
  /** True if the caller's promise has settled. The worker may still owe a reply. */
  isSettled: boolean;
  /** The meter of the request's key. `calls` is the most PKCS#11 calls that the request can make. */
  readonly metered: MeteredObject | undefined;
  readonly calls: number;
}

interface RequestTableEvents {
  /** Asks the worker to drop a request that has not started. */
  cancel(id: number): void;
  /** A request has exceeded the hang limit. Called at most once until `failAll`. */
  hangs(limitMs: number): void;
}

/** Bounds the pending requests. They share one timer that sweeps the table, so a timely request costs no timer. */
export class RequestTable {
  readonly #timers: Timers;
  readonly #events: RequestTableEvents;
  readonly #pending = new InFlightRequests<Pending>();
  #operations = 0;
  #administrations = 0;
  /** The requests that change the token. The worker runs them one at a time. */
  readonly #changes = new Set<Pending>();
  /** When the running change got its turn. */
  #changeSince = 0;
  #cancelTimer: (() => void) | undefined;
  #timerAt = Number.POSITIVE_INFINITY;
  /** The pauses of this process that the hang limits already allow for. */
  #pausedMs = pausedMs();
  #isHanging = false;
  #hasServedCaller = false;
  readonly #whenNoOperations: (() => void)[] = [];

  constructor(timers: Timers, events: RequestTableEvents) {
    this.#timers = timers;
    this.#events = events;
  }

  get operations(): number {
    return this.#operations;
  }

  get administrations(): number {
    return this.#administrations;
  }

  /** True if the current worker has returned a result for a caller's operation. */
  get hasServedCaller(): boolean {
    return this.#hasServedCaller;
  }

  /** Resolves when no key-use request is pending, or after `limitMs`. Call it only while at least one is pending. */
  untilNoOperations(limitMs: number): Promise<void> {
    return new Promise((resolve) => {
      this.#whenNoOperations.push(this.#timers.after(limitMs, resolve), resolve);
    });
  }

  /** Calls `send` unless expired or cancelled. Rejects with DEADLINE_EXCEEDED, CANCELLED or the worker's error. */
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
        hangsAt: now + hangLimitMs,
        hangLimitMs,
        isForCaller: context.isOwn !== true,
        signal,
        trace: context.trace,
        ended: undefined,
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
      pending.ended = context.sent?.();
      metered?.asked(calls, context.isOwn === true);
      if (signal !== undefined) {
        const onAbort = (): void => this.#abort(id, pending);
        pending.onAbort = onAbort;
        signal.addEventListener('abort', onAbort, { once: true });
      }
      this.#scheduleSweep(Math.min(deadline, pending.hangsAt));
    });
  }

  /**
   * Registers a key administration request. It has a hang limit but no deadline. A device may serve nothing else during
   * a change, so only the change can hang meanwhile, and the limits of all other requests start again when it ends.
   */
  administration<T>(
    limitMs: number,
    decode: Decode<T>,
    send: (id: number) => void,
    isChange = false,
  ): Promise<T> {
    return new Promise<T>((resolve, reject) => {
      const hangsAt = this.#timers.now() + limitMs;
      const pending: Pending = {
        resolve: resolve as (result: unknown) => void,
        reject,
        decode,
        answer: WorkerFrame.DoneJson,
        deadline: Number.POSITIVE_INFINITY,
        hangsAt,
        hangLimitMs: limitMs,
        isForCaller: false,
        signal: undefined,
        trace: undefined,
        ended: undefined,
        onAbort: undefined,
        isAborted: false,
        isSettled: false,
        metered: undefined,
        calls: 0,
      };
      const id = this.#pending.add(pending);
      try {
        send(id);
      } catch (cause) {
        this.#pending.take(id);
        throw cause;
      }
      this.#administrations += 1;
      if (this.#changes.size === 0) this.#changeSince = this.#timers.now();
      if (isChange) this.#changes.add(pending);
      this.#scheduleSweep(hangsAt);
    });
  }

  /** Reports a `TIMED` Done frame's timestamps and returns the rest. Throws if it is untraced or truncated. */
  timed(id: number, payload: Buffer): Buffer {
    const pending = this.#pending.get(id);
    if (pending?.trace === undefined)
      throw new FrameError('token worker: timestamps for a request that is not traced');
    const [began, ended] = [readTimestamp(payload, 0), readTimestamp(payload, TIMESTAMP_BYTES)];
    if (!pending.isSettled) pending.trace.called(began, ended);
    return payload.subarray(2 * TIMESTAMP_BYTES);
  }

  /** Handles a Done or DoneJson frame. Throws FrameError if it matches no pending request. */
  done(type: number, id: number, payload: Buffer): void {
    const pending = this.#pending.get(id);
    if (pending === undefined || pending.answer !== type)
      throw new FrameError('token worker: a reply that matches no request');
    const result = pending.decode(payload);
    pending.metered?.done(pending.calls);
    if (pending.isForCaller) this.#hasServedCaller = true;
    this.#remove(id, pending);
    pending.ended?.(true);
    if (pending.isSettled) return;
    if (pending.isAborted) this.#rejectWith(pending, failed('CANCELLED', 'unknown'));
    else {
      this.#settle(pending);
      pending.resolve(result);
    }
  }

  failed(id: number, failure: WorkerFailure): void {
    const pending = this.#pending.get(id);
    if (pending === undefined) throw new FrameError('token worker: a reply that matches no request');
    // A token's usage counter may include calls that it rejected.
    pending.metered?.failed(pending.calls, failure.performed !== 'no' || failure.ckr !== undefined);
    this.#remove(id, pending);
    pending.ended?.(false);
    if (pending.isSettled) return;
    const { reason, performed, message, ckr, isIdTaken } = failure;
    this.#rejectWith(
      pending,
      pending.isAborted && reason !== 'CANCELLED'
        ? new AdapterError('CANCELLED', message, { performed, ckr })
        : new AdapterError(reason, message, { performed, ckr, isIdTaken }),
    );
  }

  /** Rejects all pending requests after the worker has exited. Any of them may have been performed. */
  failAll(message: string): void {
    const all = this.#pending.takeAll();
    this.#operations = 0;
    this.#notifyIfIdle();
    this.#administrations = 0;
    this.#changes.clear();
    this.#isHanging = false;
    this.#hasServedCaller = false;
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
    this.#timerAt = Number.POSITIVE_INFINITY;
    for (const pending of all) {
      pending.metered?.failed(pending.calls, true);
      pending.ended?.(false);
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
    if (this.#changes.delete(pending)) this.#restartHangLimits();
    this.#notifyIfIdle();
  }

  #restartHangLimits(): void {
    const now = this.#timers.now();
    this.#changeSince = now;
    for (const [, pending] of this.#pending) {
      pending.hangsAt = now + pending.hangLimitMs;
      this.#scheduleSweep(pending.hangsAt);
    }
  }

  /** Uses the longest limit of the pending changes, because any of them may be the one that runs. */
  #changeLimit(): Pick<Pending, 'hangsAt' | 'hangLimitMs'> | undefined {
    if (this.#changes.size === 0) return undefined;
    const hangLimitMs = Math.max(...[...this.#changes].map((change) => change.hangLimitMs));
    return { hangsAt: this.#changeSince + hangLimitMs, hangLimitMs };
  }

  #notifyIfIdle(): void {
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

  #scheduleSweep(at: number): void {
    if (this.#cancelTimer === undefined) this.#pausedMs = pausedMs();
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
    this.#allowForPauses(now);
    let next = Number.POSITIVE_INFINITY;
    let exceededMs = 0;
    const change = this.#changeLimit();
    for (const [id, pending] of this.#pending) {
      if (!pending.isSettled && pending.deadline <= now) {
        this.#rejectWith(pending, failed(pending.isAborted ? 'CANCELLED' : 'DEADLINE_EXCEEDED', 'unknown'));
        if (!pending.isAborted) this.#events.cancel(id);
      }
      if (!pending.isSettled) next = Math.min(next, pending.deadline);
      const { hangsAt, hangLimitMs } = change ?? pending;
      if (hangsAt <= now) exceededMs = hangLimitMs;
      else next = Math.min(next, hangsAt);
    }
    if (next < Number.POSITIVE_INFINITY) this.#scheduleSweep(next);
    if (exceededMs > 0) this.#reportHang(exceededMs);
  }

  /** While this process does not run, it cannot read the worker's replies. */
  #allowForPauses(now: number): void {
    const ms = pausedMs() - this.#pausedMs;
    if (ms <= 0) return;
    this.#pausedMs += ms;
    this.#changeSince = Math.min(now, this.#changeSince + ms);
    for (const [, pending] of this.#pending) {
      pending.hangsAt = Math.min(now + pending.hangLimitMs, pending.hangsAt + ms);
    }
  }

  #reportHang(limitMs: number): void {
    if (this.#isHanging) return;
    this.#isHanging = true;
    this.#events.hangs(limitMs);
  }
}

const MAX_MILLISECONDS = 0x7fffffff;

/** The worker's deadline is slightly earlier, so that its `performed: no` arrives before the broker's timeout. */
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
