/**
 * Stores since when each peer has run another release or Node, so that a restart does not extend the day that an
 * upgrade may take.
 */

import { SerialWork } from '../../base/serial-work.ts';
import { replaceFile } from '../../common/fs/replace-file.ts';
import { loadStateFile } from '../../common/state-files/load.ts';
import { statePath } from '../../common/state-files/names.ts';
import { STATE_FILES } from '../../common/state-files/table.ts';
import type { Log } from '../../common/telemetry/log.ts';

const UPGRADE_MS = 86_400_000;

export class ReleaseSkew implements AsyncDisposable {
  readonly #file: string;
  readonly #release: string;
  readonly #log: Log;
  readonly #saving = new SerialWork();
  /** Unix milliseconds, by origin. */
  #since = new Map<string, number>();

  private constructor(directory: string, release: string, log: Log) {
    this.#file = statePath(directory, 'releaseSkew');
    this.#release = release;
    this.#log = log;
  }

  /** @param release identifies this broker's build and Node. The times that another one stored belong to another upgrade. */
  static async open(directory: string, release: string, log: Log): Promise<ReleaseSkew> {
    const opened = new ReleaseSkew(directory, release, log);
    const stored = await loadStateFile(STATE_FILES.releaseSkew, opened.#file, { log });
    if (stored?.release === release) opened.#since = new Map(stored.since);
    return opened;
  }

  /** Call only if the peer has reported its release. */
  note(origin: string, differs: boolean): void {
    if (differs === this.#since.has(origin)) return;
    if (differs) this.#since.set(origin, Date.now());
    else this.#since.delete(origin);
    const content = JSON.stringify({ release: this.#release, since: [...this.#since] });
    void this.#saving
      .enqueue(() => replaceFile(this.#file, content))
      .catch((error: unknown) => this.#warn(error));
  }

  /** Returns when the day for the peer's upgrade ends, or undefined if that day is not now. */
  graceEnd(origin: string): number | undefined {
    const since = this.#since.get(origin);
    if (since === undefined) return undefined;
    // A start far in the future comes from a wrong clock, and must not hide the difference until then.
    if (Math.abs(Date.now() - since) >= UPGRADE_MS) return undefined;
    return since + UPGRADE_MS;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#saving.settled();
  }

  #warn(error: unknown): void {
    this.#log('warn', STATE_FILES.releaseSkew.damaged.warning, { error: String(error) });
  }
}
