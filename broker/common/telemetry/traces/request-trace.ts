/** Records the timing of one request across gateway, broker and worker, for later conversion into spans. */

import type { TokenCall, TokenTrace } from '../../../../hsm-adapters/adapter.ts';
import type { Method } from '../../../base/methods.ts';
import type { Reason } from '../../../proto/reasons.ts';

/** The steps of a request in the broker. Each ends when the next begins. */
type StepName = 'consume' | 'queue' | 'token' | 'verify' | 'entry';

/** Times are the broker's `performance.now()`. */
interface Step {
  readonly name: StepName;
  readonly start: number;
  end: number;
  /** The token's name in lastmile.yaml. */
  readonly token: string | undefined;
  /** One of a fixed set of values. */
  error: string | undefined;
  /** The PKCS#11 calls that the token's worker made during this step. */
  calls: { readonly name: TokenCall; readonly start: number; readonly end: number }[] | undefined;
}

/** W3C Trace Context, in lower-case hex. */
export interface TraceContext {
  readonly traceId: string;
  /** The caller's span, or undefined if the trace begins here. */
  readonly parentId: string | undefined;
}

export interface Tracer {
  /** Returns undefined if the request is not traced. `traceparent` is the caller's value, or empty. */
  sample(workload: string, traceparent: string): TraceContext | undefined;
  record(trace: RequestTrace, context: TraceContext, method: Method): void;
}

/** A request has five steps, or ten with a retry. Each policy change while it waits adds two. */
const MAX_STEPS = 32;
const DECRYPTING_METHODS: ReadonlySet<string | undefined> = new Set(['Decrypt', 'ReEncrypt']);
/** The longest plausible time for a gateway to receive a complete request. */
const MAX_IN_GATEWAY_MS = 3_600_000;

/**
 * Stores plain numbers, because SDK spans would add a tenth to the cost of a signature. Gateways and workers are
 * untrusted: their timestamps are clamped by the broker's clock, and only a `traceparent`'s two ids are kept besides.
 */
export class RequestTrace implements TokenTrace {
  /** When the gateway received the headers or, on a stream, the message. */
  readonly arrivedAt: number;
  readonly receivedAt: number = performance.now();
  answeredAt = 0;
  /** When the gateway passed the response to HTTP/2. */
  departedAt = 0;
  readonly steps: Step[] = [];
  reason: Reason | undefined;
  leafIndex: number | undefined;
  readonly #traceparent: string;
  #tracer: Tracer | undefined;
  #workload = '';
  #method: Method | undefined;
  #isDecided = false;
  #context: TraceContext | undefined;
  #open: Step | undefined;
  #call: TokenCall = 'C_Sign';

  constructor(arrivedAt: number, traceparent: string) {
    this.arrivedAt = clamp(arrivedAt, this.receivedAt - MAX_IN_GATEWAY_MS, this.receivedAt);
    this.#traceparent = traceparent;
  }

  get traceId(): string | undefined {
    return this.#context?.traceId;
  }

  /** Makes the request eligible for tracing. Health checks and watch calls are never traced. */
  admit(tracer: Tracer | undefined, workload: string, method: Method): void {
    if (method.service === 'Health' || method.isWatch) return;
    this.#tracer = tracer;
    this.#workload = workload;
    this.#method = method;
  }

  /** Returns `this` if the request is traced. The first call decides. `traceparent` is a stream message's. */
  ifSampled(traceparent = ''): this | undefined {
    if (!this.#isDecided)
      this.#context = this.#tracer?.sample(this.#workload, traceparent || this.#traceparent);
    this.#isDecided = true;
    return this.#context && this;
  }

  enter(name: StepName, token?: string): void {
    // Work can continue after the caller has disconnected.
    if (this.answeredAt !== 0) return;
    const now = this.leave();
    if (this.steps.length >= MAX_STEPS) return;
    this.#open = { name, start: now, end: now, token, error: undefined, calls: undefined };
    this.steps.push(this.#open);
  }

  /** Ends the current step, and returns the current time. */
  leave(error?: string): number {
    const now = performance.now();
    if (this.#open === undefined) return now;
    this.#open.end = now;
    this.#open.error = error;
    this.#open = undefined;
    return now;
  }

  /** Called when the audit entry is durable. A refusal that is only counted has no `leafIndex`. */
  recorded(leafIndex?: number): void {
    this.leave();
    this.leafIndex = leafIndex;
  }

  calls(name: TokenCall): void {
    this.#call = name;
  }

  called(began: number, ended: number): void {
    const step = this.#open;
    if (step === undefined) return;
    const now = performance.now();
    const start = clamp(began, step.start, now);
    step.calls ??= [];
    step.calls.push({ name: this.#call, start, end: clamp(ended, start, now) });
  }

  /** Called after the response or a disconnect. Returns true if `departed` must be called next. */
  answered(): boolean {
    if (this.ifSampled() === undefined) return false;
    this.answeredAt = this.leave(this.reason);
    // The steps would reveal why a ciphertext was rejected. Drop them even if the caller cancels before the response.
    const isCancelledDecryption = this.reason === 'CANCELLED' && DECRYPTING_METHODS.has(this.#method?.name);
    const isRejected = this.steps.some(({ error }) => error === 'CIPHERTEXT_REJECTED');
    if (isCancelledDecryption || isRejected || this.reason === 'CIPHERTEXT_REJECTED') {
      this.steps.length = 0;
      this.leafIndex = undefined;
    }
    return true;
  }

  /** Completes and records the trace. Omit `at` if the gateway did not report when it sent the response. */
  departed(at = this.answeredAt): void {
    this.departedAt = clamp(at, this.answeredAt, performance.now());
    if (this.#context && this.#method) this.#tracer?.record(this, this.#context, this.#method);
  }
}

/** Clamps a time to the range. NaN becomes `least`. */
function clamp(moment: number, least: number, most: number): number {
  return moment > least ? Math.min(moment, most) : least;
}
