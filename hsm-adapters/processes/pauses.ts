/** Measures the time in which this process did not run, so that a pause is not blamed on whatever it was waiting for. */

const TICK_MS = 100;
/** A tick may be this late on a busy event loop. */
const TOLERANCE_MS = 100;

let endedPausesMs = 0;
/** Undefined unless the process watches its pauses. */
let tickedAt: number | undefined;

/** The total of all pauses so far. It includes one that has just ended, whichever timer runs first after it. */
export function pausedMs(): number {
  if (tickedAt === undefined) return endedPausesMs;
  return endedPausesMs + Math.max(0, performance.now() - tickedAt - TICK_MS - TOLERANCE_MS);
}

/** Like `performance.now()`, but it stands still while the process is stopped, starved or blocked. */
export function runningNow(): number {
  return performance.now() - pausedMs();
}

export function watchPauses(): Disposable {
  const tick = (): void => {
    endedPausesMs = pausedMs();
    tickedAt = performance.now();
  };
  tick();
  const timer = setInterval(tick, TICK_MS).unref();
  return {
    [Symbol.dispose]() {
      clearInterval(timer);
      endedPausesMs = pausedMs();
      tickedAt = undefined;
    },
  };
}

/** Starts a timer, and returns a function that cancels it. */
type After = (ms: number, callback: () => void) => () => void;

function systemAfter(ms: number, callback: () => void): () => void {
  const timer = setTimeout(callback, ms);
  return () => clearTimeout(timer);
}

/** A timeout that expires once the process has run for `ms`. Returns a function that cancels it. */
export function afterRunning(ms: number, expire: () => void, after: After = systemAfter): () => void {
  const pausedBefore = pausedMs();
  let cancel = after(ms, () => {
    const lostMs = Math.min(ms, pausedMs() - pausedBefore);
    if (lostMs > 0) cancel = afterRunning(lostMs, expire, after);
    else expire();
  });
  return () => cancel();
}
