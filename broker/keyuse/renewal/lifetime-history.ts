/**
 * Remembers each value of `renewal.lifetime`, so that a change does not redate the certificates from before it.
 * It is a local file, because a table would stop the rollback of every broker that renews.
 */

import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import { isFileMissing, replaceFile } from '../../common/fs/replace-file.ts';
import { SerialWork } from '../../common/serial-work.ts';
import type { Log } from '../../common/telemetry/log.ts';

const PERIODS = z.array(z.object({ since: z.number(), lifetimeMs: z.number().positive() }));
const MAX_PERIODS = 100;

export class LifetimeHistory {
  readonly #file: string;
  readonly #log: Log;
  readonly #saving = new SerialWork();
  #periods: z.infer<typeof PERIODS> = [];

  private constructor(directory: string, log: Log) {
    this.#file = join(directory, 'renewal-lifetimes.json');
    this.#log = log;
  }

  static async open(directory: string, log: Log): Promise<LifetimeHistory> {
    const opened = new LifetimeHistory(directory, log);
    try {
      opened.#periods = PERIODS.parse(JSON.parse(await readFile(opened.#file, 'utf8')));
    } catch (error) {
      if (!isFileMissing(error)) opened.#warn(error);
    }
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
    this.#log('warn', 'cannot keep the history of renewal.lifetime', { error: String(error) });
  }
}
