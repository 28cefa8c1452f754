/**
 * Remembers each value of `renewal.lifetime`, so that a change does not redate the certificates from before it.
 * It is a local file, because a table would stop the rollback of every broker that renews.
 */

import type { z } from 'zod';
import { SerialWork } from '../../base/serial-work.ts';
import { replaceFile } from '../../common/fs/replace-file.ts';
import { loadStateFile } from '../../common/state-files/load.ts';
import { statePath } from '../../common/state-files/names.ts';
import type { RENEWAL_LIFETIMES } from '../../common/state-files/schemas.ts';
import { STATE_FILES } from '../../common/state-files/table.ts';
import type { Log } from '../../common/telemetry/log.ts';

const MAX_PERIODS = 100;

export class LifetimeHistory {
  readonly #file: string;
  readonly #log: Log;
  readonly #saving = new SerialWork();
  #periods: Readonly<z.infer<typeof RENEWAL_LIFETIMES>> = [];

  private constructor(directory: string, log: Log) {
    this.#file = statePath(directory, 'renewalLifetimes');
    this.#log = log;
  }

  static async open(directory: string, log: Log): Promise<LifetimeHistory> {
    const opened = new LifetimeHistory(directory, log);
    opened.#periods = await loadStateFile(STATE_FILES.renewalLifetimes, opened.#file, { log });
    return opened;
  }

  /** The first recorded value also stands for the time before it. */
  at(time: number): number | undefined {
    return (this.#periods.findLast(({ since }) => since <= time) ?? this.#periods[0])?.lifetimeMs;
  }

  record(lifetimeMs: number, since: number): void {
    if (this.#periods.at(-1)?.lifetimeMs === lifetimeMs) return;
    this.#periods = [...this.#periods, { since, lifetimeMs }].slice(-MAX_PERIODS);
    void this.#saving
      .enqueue(() => replaceFile(this.#file, JSON.stringify(this.#periods)))
      .catch((error: unknown) => this.#warn(error));
  }

  close(): Promise<void> {
    return this.#saving.settled();
  }

  #warn(error: unknown): void {
    this.#log('warn', STATE_FILES.renewalLifetimes.damaged.warning, { error: String(error) });
  }
}
