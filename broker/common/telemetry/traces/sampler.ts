/** Decides which requests are traced: at random, or at the caller's request within a rate limit. */

import { randomFillSync } from 'node:crypto';
import type { TraceContext } from './request-trace.ts';

/** The `telemetry.traces` section of lastmile.yaml. */
export interface Sampling {
  /** From 0 to 1. */
  readonly ratio: number;
  readonly followsCallers: boolean;
  /** Maximum requests per second and workload that are traced because their `traceparent` has the sampled flag. */
  readonly perWorkload: number;
}

/** W3C Trace Context, section 3.2. Versions after 00 may have more fields after the flags. */
const TRACEPARENT = /^(?!ff)([\da-f]{2})-(?!0{32})([\da-f]{32})-(?!0{16})([\da-f]{16})-[\da-f]([\da-f])(-|$)/;
/** Cached ids are V8 substrings, which keep the whole `traceparent` alive. Without a limit it could be megabytes. */
const MAX_TRACEPARENT_LENGTH = 128;
/** The total limit, as a multiple of `perWorkload`. One rule can admit any number of SPIFFE IDs. */
const TOTAL_QUOTA_FACTOR = 10;
const TRACE_ID_BYTES = 16;

export class Sampler {
  readonly #sampling: Sampling;
  /** Traces per workload in the current second. The total limit bounds the map's size. */
  readonly #used = new Map<string, number>();
  #usedByAll = 0;
  #second = 0;
  readonly #random = Buffer.alloc(256 * TRACE_ID_BYTES);
  #randomLeft = 0;

  constructor(sampling: Sampling) {
    this.#sampling = sampling;
  }

  /** Undefined means not traced. Ignores a malformed `traceparent` (section 3.2.2). `now` is in milliseconds. */
  sample(workload: string, traceparent: string, now: number): TraceContext | undefined {
    const match = traceparent.length > MAX_TRACEPARENT_LENGTH ? null : TRACEPARENT.exec(traceparent);
    const [, version, traceId, parentId, flags = '0', more] = match ?? [];
    if (traceId === undefined || (version === '00' && more !== ''))
      return this.#isRandomlySampled() ? { traceId: this.#newTraceId(), parentId: undefined } : undefined;
    const isRequested = (Number.parseInt(flags, 16) & 1) === 1;
    const isTraced = this.#sampling.followsCallers
      ? isRequested && (this.#isRandomlySampled() || this.#consumeQuota(workload, now))
      : this.#isRandomlySampled();
    return isTraced ? { traceId, parentId } : undefined;
  }

  /** Unlike OpenTelemetry's sampler, this does not use the trace id, because callers choose it. */
  #isRandomlySampled(): boolean {
    return Math.random() < this.#sampling.ratio;
  }

  #consumeQuota(workload: string, now: number): boolean {
    const second = Math.floor(now / 1000);
    if (second !== this.#second) {
      this.#used.clear();
      [this.#second, this.#usedByAll] = [second, 0];
    }
    const { perWorkload } = this.#sampling;
    const taken = this.#used.get(workload) ?? 0;
    if (taken >= perWorkload || this.#usedByAll >= TOTAL_QUOTA_FACTOR * perWorkload) return false;
    this.#used.set(workload, taken + 1);
    this.#usedByAll += 1;
    return true;
  }

  #newTraceId(): string {
    if (this.#randomLeft === 0) this.#randomLeft = randomFillSync(this.#random).length;
    this.#randomLeft -= TRACE_ID_BYTES;
    return this.#random.toString('hex', this.#randomLeft, this.#randomLeft + TRACE_ID_BYTES);
  }
}
