/** Collects event loop, GC and CPU profile data from a broker's processes. */

import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, truncateSync, watch } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { MAIN } from '../../test/fakes/instance/instance.ts';
import type { Observation } from './inside.ts';

const ANSWER_LIMIT_MS = 30_000;

/** Only one probe can be active at a time, because it is configured through this process's environment. */
export class Probe implements Disposable {
  /** The program with which to start the instance. */
  readonly program = fileURLToPath(new URL('lastmile.ts', import.meta.url));
  readonly #directory = mkdtempSync(join(tmpdir(), 'lastmile-probe-'));

  /** @param measured the program to measure, such as a build's main.js */
  constructor(measured: string = MAIN) {
    process.env['BENCH_PROBE_DIRECTORY'] = this.#directory;
    process.env['BENCH_PROBE_PROGRAM'] = measured;
  }

  /** Runs `work` and returns one observation per process, in the order of `pids`. */
  async during(
    pids: readonly number[],
    work: () => Promise<unknown>,
    { isProfiled = false } = {},
  ): Promise<readonly Observation[]> {
    const signalAll = () => Promise.all(pids.map((pid) => this.#ask(pid, isProfiled ? 'SIGURG' : 'SIGUSR2')));
    await signalAll();
    await work();
    return (await signalAll()).map((line) => JSON.parse(line) as Observation);
  }

  async #ask(pid: number, signal: NodeJS.Signals): Promise<string> {
    const file = join(this.#directory, String(pid));
    const limit = AbortSignal.timeout(ANSWER_LIMIT_MS);
    truncateSync(file);
    const watcher = watch(file);
    try {
      process.kill(pid, signal);
      for (;;) {
        await once(watcher, 'change', { signal: limit });
        const text = readFileSync(file, 'utf8');
        if (text.endsWith('\n')) return text;
      }
    } finally {
      watcher.close();
    }
  }

  [Symbol.dispose](): void {
    rmSync(this.#directory, { recursive: true, force: true });
  }
}
