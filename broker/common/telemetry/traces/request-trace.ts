/** What is noted of one request on its way through gateway, broker and worker, and becomes its spans afterwards. */

import type { TokenCall, TokenTrace } from '../../../../hsm-adapters/adapter.ts';
import type { Method } from '../../../proto/methods.ts';
import type { Reason } from '../../../proto/reasons.ts';

/** The steps of a request in the broker. One ends where the next begins. */
type StepName = 'consume' | 'queue' | 'token' | 'verify' | 'entry';

/** Moments are `performance.now()` of the broker. */
interface Step {
  readonly name: StepName;
  readonly start: number;
  end: number;
  /** Its name in lastmile.yaml. */
  readonly token: string | undefined;
  /** Of a closed list. */
  error: string | undefined;
  /** What the token's worker did meanwhile. */
  calls: { readonly name: TokenCall; readonly start: number; readonly end: number }[] | undefined;
}

/** W3C Trace Context, in lower-case hex. */
export interface TraceContext {
  readonly traceId: string;
  /** The caller's span; undefined: the trace begins here. */
  readonly parentId: string | undefined;
}

export interface Tracer {
  /** Undefined: this request is not traced. @param traceparent as the caller sent it; empty: none */
  sample(workload: string, traceparent: string): TraceContext | undefined;
  record(trace: RequestTrace, context: TraceContext, method: Method): void;
}

/** A request takes five, or ten with a second attempt. Each change of the policy while it waits adds two. */
const MAX_STEPS = 32;
const OPENING: ReadonlySet<string | undefined> = new Set(['Decrypt', 'ReEncrypt']);
/** For a request to arrive whole. */
const MAX_IN_GATEWAY_MS = 3_600_000;

/**
 * Plain numbers in one object, because spans of OpenTelemetry's SDK would cost a tenth of what a signature costs in all.
 *
 * Moments that a gateway or a worker tells are not believed: each is moved into the time that the broker's own clock leaves
 * for it. Nothing else of theirs is kept but the two ids of a `traceparent`.
 */
export class RequestTrace implements TokenTrace {
  /** The gateway had its headers; of a stream, its message. */
  readonly arrivedAt: number;
  readonly receivedAt: number = performance.now();
  answeredAt = 0;
  /** The gateway handed the answer to HTTP/2. */
  departedAt = 0;
  readonly steps: Step[] = [];
  /** What the caller was told; undefined: it was served. */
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
    this.arrivedAt = within(arrivedAt, this.receivedAt - MAX_IN_GATEWAY_MS, this.receivedAt);
    this.#traceparent = traceparent;
  }

  get traceId(): string | undefined {
    return this.#context?.traceId;
  }

  /** Without this it is not traced. Nor are probes, and calls that wait for news. */
  admit(tracer: Tracer | undefined, workload: string, method: Method): void {
    if (method.service === 'Health' || method.isWatch) return;
    this.#tracer = tracer;
    this.#workload = workload;
    this.#method = method;
  }

  /** Itself if the request is traced, which the first call decides. @param traceparent of a message of a stream */
  ifSampled(traceparent = ''): this | undefined {
    if (!this.#isDecided)
      this.#context = this.#tracer?.sample(this.#workload, traceparent || this.#traceparent);
    this.#isDecided = true;
    return this.#context && this;
  }

  enter(name: StepName, token?: string): void {
    // Work goes on after its caller has gone.
    if (this.answeredAt !== 0) return;
    const now = this.leave();
    if (this.steps.length >= MAX_STEPS) return;
    this.#open = { name, start: now, end: now, token, error: undefined, calls: undefined };
    this.steps.push(this.#open);
  }

  /** Ends the step that is under way. @returns now */
  leave(error?: string): number {
    const now = performance.now();
    if (this.#open === undefined) return now;
    this.#open.end = now;
    this.#open.error = error;
    this.#open = undefined;
    return now;
  }

  /** The entry is durable. A refusal that is only counted has no `leafIndex`. */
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
    const start = within(began, step.start, now);
    step.calls ??= [];
    step.calls.push({ name: this.#call, start, end: within(ended, start, now) });
  }

  /** The broker has answered, or nobody waits any more. @returns whether `departed` is to follow */
  answered(): boolean {
    if (this.ifSampled() === undefined) return false;
    this.answeredAt = this.leave(this.reason);
    // How far a ciphertext got would tell whoever sent it what is wrong with it: also if he leaves before he is told.
    const isLeft = this.reason === 'CANCELLED' && OPENING.has(this.#method?.name);
    const isRejected = this.steps.some(({ error }) => error === 'CIPHERTEXT_REJECTED');
    if (isLeft || isRejected || this.reason === 'CIPHERTEXT_REJECTED') {
      this.steps.length = 0;
      this.leafIndex = undefined;
    }
    return true;
  }

  /** The last call. @param at undefined: the gateway has not said when */
  departed(at = this.answeredAt): void {
    this.departedAt = within(at, this.answeredAt, performance.now());
    if (this.#context && this.#method) this.#tracer?.record(this, this.#context, this.#method);
  }
}

/** NaN becomes `least`. */
function within(moment: number, least: number, most: number): number {
  return moment > least ? Math.min(moment, most) : least;
}
