/**
 * Writes a long-running process's log and banner on threads of their own, so that no reader can stop the process.
 *
 * `O_NONBLOCK` cannot do that: a file ignores it, and any process that shares the descriptor can clear it. Node's
 * asynchronous writers use the thread pool, which the audit log needs, and cannot be awaited while the process exits.
 */

import { once } from 'node:events';
import { inspect } from 'node:util';
import { Worker } from 'node:worker_threads';
import { exitWithoutThreads, standardError } from './standard-streams.ts';

/** The longest wait for one line, and the share of the process's time that such waits may take. */
const LINE_WAIT_MS = 200;
const LINE_WAIT_SHARE = 0.05;
const MAX_QUEUED = 1024 * 1024;
/** How long a burst may wait for a reader to empty half of the queue. */
const BURST_WAIT_MS = 1000;
const EXIT_WAIT_MS = 3000;

/** The indexes of the counters that both threads share: characters not yet written, and lines dropped. */
const QUEUED = 0;
const DROPPED = 1;

/**
 * Gives each text its own system call, so that other processes cannot write into it. If a disk fills up within a line,
 * `rest` completes that line before the next one begins. Without a `notice`, the thread writes one text or throws.
 */
const THREAD_SOURCE = `
const { writeSync } = require('node:fs');
const { parentPort, workerData: { fd, counters, notice } } = require('node:worker_threads');
const never = new Int32Array(new SharedArrayBuffer(4));
let rest = [];
let reported = 0;
function writeSome(bytes) {
  for (let ms = 1; ; ms = Math.min(2 * ms, 100)) {
    try {
      rest = bytes.subarray(writeSync(fd, bytes));
      return;
    } catch (error) {
      if (error.code !== 'EAGAIN') throw error;
      Atomics.wait(never, 0, 0, ms);
    }
  }
}
function finishLine() {
  while (rest.length > 0) writeSome(rest);
}
function report() {
  const dropped = Atomics.load(counters, ${DROPPED});
  if (dropped === reported) return;
  writeSome(Buffer.from(notice.replace('%n', dropped - reported).replace('%t', new Date().toISOString())));
  reported = dropped;
  finishLine();
}
parentPort[notice ? 'on' : 'once']('message', (text) => {
  let isBegun = false;
  try {
    finishLine();
    writeSome(Buffer.from(text));
    isBegun = true;
    finishLine();
    if (Atomics.load(counters, ${QUEUED}) === text.length) report();
  } catch (error) {
    if (!notice) throw error;
    if (!isBegun) Atomics.add(counters, ${DROPPED}, 1);
  } finally {
    Atomics.sub(counters, ${QUEUED}, text.length);
    Atomics.notify(counters, ${QUEUED});
  }
});`;

class BackgroundWriter {
  readonly thread: Worker;
  readonly counters = new Int32Array(new SharedArrayBuffer(8));
  /** When the queue was last seen at most half full. */
  #keptUpAt = 0;
  #waitCreditMs = LINE_WAIT_MS;
  #creditedAt = 0;

  constructor(fd: 1 | 2, notice?: string) {
    this.thread = new Worker(THREAD_SOURCE, {
      eval: true,
      workerData: { fd, counters: this.counters, notice },
      env: {},
      execArgv: [],
      // Otherwise Node opens `process.stdout`, which sets `O_NONBLOCK` for the programs that share it.
      stdout: true,
      resourceLimits: { maxYoungGenerationSizeMb: 1 },
    });
    this.thread.unref();
    process.on('exit', this.#onExit);
  }

  /** Waits for a reader that has kept up, so that even a SIGKILL or an abort right after a line does not lose it. */
  write(text: string): void {
    const isBehind = Atomics.load(this.counters, QUEUED) > 0;
    this.queue(text);
    if (isBehind) return;
    const now = performance.now();
    const creditMs = Math.min(LINE_WAIT_MS, this.#waitCreditMs + (now - this.#creditedAt) * LINE_WAIT_SHARE);
    this.#drain(0, now + creditMs);
    this.#creditedAt = performance.now();
    this.#waitCreditMs = Math.max(0, creditMs - (this.#creditedAt - now));
  }

  /** A full queue drops the text at once, unless it has only just filled up, as in a burst. */
  queue(text: string): void {
    const queued = Atomics.load(this.counters, QUEUED);
    if (queued > MAX_QUEUED && !this.#drain(MAX_QUEUED / 2, this.#keptUpAt + BURST_WAIT_MS)) {
      Atomics.add(this.counters, DROPPED, 1);
      return;
    }
    if (Atomics.add(this.counters, QUEUED, text.length) <= MAX_QUEUED / 2) this.#keptUpAt = performance.now();
    this.thread.postMessage(text);
  }

  /** Blocks until at most `size` characters are queued. Returns false if the deadline comes first. */
  #drain(size: number, deadline: number): boolean {
    for (;;) {
      const queued = Atomics.load(this.counters, QUEUED);
      if (queued <= size) return true;
      if (performance.now() >= deadline) return false;
      Atomics.wait(this.counters, QUEUED, queued, deadline - performance.now());
    }
  }

  readonly #onExit = (code: number): void => {
    if (this.#drain(0, performance.now() + EXIT_WAIT_MS)) return;
    const listeners = process.listeners('exit');
    for (const later of listeners.slice(listeners.indexOf(this.#onExit) + 1)) later(code);
    exitWithoutThreads(code);
  };
}

/** Kept on the process, because a broker that builds its add-ons loads a second copy of this module. */
const LOG: unique symbol = Symbol.for('lastmile.log');
const shared = process as { [LOG]?: BackgroundWriter };

/**
 * From now on, no write to `process.stderr` blocks or fails: it is written whole, or dropped. Once the reader has caught
 * up, the line `notice` follows, with the number of dropped lines for `%n` and the time for `%t`.
 */
export function writeLogInBackground(notice: string): void {
  if (shared[LOG] !== undefined) return;
  const writer = new BackgroundWriter(2, notice);
  shared[LOG] = writer;
  const { stream } = standardError();
  stream.write = (chunk: string | Uint8Array, ...rest: unknown[]): boolean => {
    writer.write(Buffer.from(chunk).toString());
    const done = rest.at(-1);
    if (typeof done === 'function') process.nextTick(done);
    return true;
  };
  // Node's own report would block.
  process.on('uncaughtException', (error) => {
    writer.write(`${inspect(error)}\n`);
    process.exit(1);
  });
}

export function droppedLogLines(): number {
  return shared[LOG]?.counters[DROPPED] ?? 0;
}

/** Prints a start-up banner on standard output. Neither stream waits for the other's reader. @throws the system's error */
export async function printInBackground(text: string): Promise<void> {
  const writer = new BackgroundWriter(1);
  writer.queue(text);
  await once(writer.thread, 'exit');
}
