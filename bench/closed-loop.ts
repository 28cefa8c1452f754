/**
 * The closed-loop load driver that all throughput benchmarks share. It keeps a fixed number of operations in flight for
 * a fixed time, so a baseline and the measured path differ only in the operation.
 */

export interface Sample {
  /** Operations that finished in time. Those still in flight at the end are awaited but not counted. */
  readonly operations: number;
  readonly seconds: number;
  /** One latency per counted operation, in order of completion. */
  readonly latenciesMs: Float64Array;
  /** Failures by reason, including operations that finished late. */
  readonly failures: Readonly<Record<string, number>>;
}

/** Starts one operation and calls `done` once, asynchronously. `lane` is the index of the concurrent slot. */
export type Begin = (lane: number, done: (error?: unknown) => void) => void;

/** Delay after a failure, so that an unavailable broker is not called in a tight loop. */
const AFTER_FAILURE_MS = 5;

export function runClosedLoop(
  options: { readonly inFlight: number; readonly seconds: number },
  begin: Begin,
): Promise<Sample> {
  const { inFlight, seconds } = options;
  const latencies = new Latencies();
  const failures: Record<string, number> = {};
  const started = performance.now();
  const end = started + seconds * 1000;
  let live = 0;
  return new Promise((resolve) => {
    const next = (lane: number): void => {
      const begun = performance.now();
      if (begun >= end) {
        live -= 1;
        if (live === 0) {
          const latenciesMs = latencies.values();
          resolve({ operations: latenciesMs.length, seconds, latenciesMs, failures });
        }
        return;
      }
      begin(lane, (error) => {
        const now = performance.now();
        if (error === undefined) {
          if (now <= end) latencies.add(now - begun);
          next(lane);
          return;
        }
        const reason = reasonOf(error);
        failures[reason] = (failures[reason] ?? 0) + 1;
        setTimeout(next, AFTER_FAILURE_MS, lane);
      });
    };
    for (let lane = 0; lane < inFlight; lane += 1) {
      live += 1;
      next(lane);
    }
  });
}

/** Adapts an async function to `Begin`. */
export function promised(operation: (lane: number) => Promise<unknown>): Begin {
  return (lane, done) => {
    operation(lane).then(
      () => done(),
      (error: unknown) => done(error ?? new Error('rejected without an error')),
    );
  };
}

function reasonOf(error: unknown): string {
  if (error instanceof Error && 'reason' in error && typeof error.reason === 'string') return error.reason;
  return error instanceof Error ? error.message : String(error);
}

/** A growable typed array. Boxed numbers would cause garbage collection during the measurement. */
class Latencies {
  #values = new Float64Array(1 << 14);
  #length = 0;

  add(value: number): void {
    if (this.#length === this.#values.length) {
      const larger = new Float64Array(2 * this.#length);
      larger.set(this.#values);
      this.#values = larger;
    }
    this.#values[this.#length] = value;
    this.#length += 1;
  }

  values(): Float64Array {
    return this.#values.slice(0, this.#length);
  }
}
