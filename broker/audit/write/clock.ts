/** Defines the log's clock, which tests replace with a manual one. */
export interface Clock {
  /** Returns Unix milliseconds. */
  now(): number;
  /** Calls `run` once after `ms` and returns a cancel function. The timer does not keep the process alive. */
  after(ms: number, run: () => void): () => void;
}

export const systemClock: Clock = {
  now: () => Date.now(),
  after(ms, run) {
    const timer = setTimeout(run, ms);
    timer.unref();
    return () => clearTimeout(timer);
  },
};

export function sleep(clock: Clock, ms: number): Promise<void> {
  return new Promise((resolve) => {
    clock.after(ms, resolve);
  });
}
