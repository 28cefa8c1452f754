/** Decides which requests are traced: by chance, or on a caller's word as far as its allowance goes. */

import { randomFillSync } from 'node:crypto';
import type { TraceContext } from './request-trace.ts';

/** `telemetry.traces` of lastmile.yaml. */
export interface Sampling {
  /** From 0 to 1. */
  readonly ratio: number;
  readonly followsCallers: boolean;
  /** Requests a second that are traced because their `traceparent` says so. */
  readonly perWorkload: number;
}

/** W3C Trace Context, section 3.2. Versions after 00 may go on behind the flags. */
const TRACEPARENT = /^(?!ff)([\da-f]{2})-(?!0{32})([\da-f]{32})-(?!0{16})([\da-f]{16})-[\da-f]([\da-f])(-|$)/;
/**
 * V8 keeps the whole of a string for as long as a part of it lives, and the ids live on with the answer to a `request_id`.
 * In a stream's message it could have megabytes.
 */
const MAX_TRACEPARENT_LENGTH = 128;
/** All workloads together get the allowances of so many: one rule may admit any number of SPIFFE IDs. */
const WORKLOADS = 10;
const TRACE_ID_BYTES = 16;

export class Sampler {
  readonly #sampling: Sampling;
  /** In the current second. No larger than what all may have. */
  readonly #taken = new Map<string, number>();
  #takenByAll = 0;
  #second = 0;
  readonly #random = Buffer.alloc(256 * TRACE_ID_BYTES);
  #randomLeft = 0;

  constructor(sampling: Sampling) {
    this.#sampling = sampling;
  }

  /** Undefined: not traced. A `traceparent` that is malformed counts as none (section 3.2.2). @param now milliseconds */
  sample(workload: string, traceparent: string, now: number): TraceContext | undefined {
    const match = traceparent.length > MAX_TRACEPARENT_LENGTH ? null : TRACEPARENT.exec(traceparent);
    const [, version, traceId, parentId, flags = '0', more] = match ?? [];
    if (traceId === undefined || (version === '00' && more !== ''))
      return this.#isDrawn() ? { traceId: this.#newTraceId(), parentId: undefined } : undefined;
    const isAsked = (Number.parseInt(flags, 16) & 1) === 1;
    const isTraced = this.#sampling.followsCallers
      ? isAsked && (this.#isDrawn() || this.#take(workload, now))
      : this.#isDrawn();
    return isTraced ? { traceId, parentId } : undefined;
  }

  /** Not by the trace id, as OpenTelemetry's own sampler does: callers choose that. */
  #isDrawn(): boolean {
    return Math.random() < this.#sampling.ratio;
  }

  #take(workload: string, now: number): boolean {
    const second = Math.floor(now / 1000);
    if (second !== this.#second) {
      this.#taken.clear();
      [this.#second, this.#takenByAll] = [second, 0];
    }
    const { perWorkload } = this.#sampling;
    const taken = this.#taken.get(workload) ?? 0;
    if (taken >= perWorkload || this.#takenByAll >= WORKLOADS * perWorkload) return false;
    this.#taken.set(workload, taken + 1);
    this.#takenByAll += 1;
    return true;
  }

  #newTraceId(): string {
    if (this.#randomLeft === 0) this.#randomLeft = randomFillSync(this.#random).length;
    this.#randomLeft -= TRACE_ID_BYTES;
    return this.#random.toString('hex', this.#randomLeft, this.#randomLeft + TRACE_ID_BYTES);
  }
}
