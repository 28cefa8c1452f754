/** Reloads the sources in `attestation.hardware` or `attestation.statements` when they or their files change. */

import type { Alarm } from '../../common/alarms/alarm.ts';
import { WatchedFiles } from '../../common/fs/watched-files.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { LastmileConfig } from '../config/config.ts';
import { MAX_FILE_BYTES } from './reloadable-file-set.ts';
import { evidenceFilesAlarm, skippedAlarm } from './trust-alarms.ts';

const MAX_SKIPPED_SHOWN = 3;

type List = 'hardware' | 'statements';
type Settings<L extends List> = LastmileConfig['attestation'][L][number];
type Read<L extends List, Source> = (
  settings: Settings<L>,
  config: LastmileConfig,
) => Promise<{ source: Source }>;

interface Loaded<L extends List, Source> {
  readonly settings: Settings<L>;
  /** The last valid content of its files. Undefined if there has been none. */
  source?: Source | undefined;
  /** The PEM blocks of that content that are not used. */
  skipped?: readonly string[];
  problem?: string | undefined;
}

export class SourceReloader<L extends List, Source> {
  readonly #list: L;
  readonly #read: Read<L, Source>;
  readonly #log: Log;
  readonly #changed: () => Promise<void>;
  #loaded: readonly Loaded<L, Source>[] = [];
  #watched: WatchedFiles | undefined;

  constructor(list: L, read: Read<L, Source>, log: Log, changed: () => Promise<void>) {
    this.#list = list;
    this.#read = read;
    this.#log = log;
    this.#changed = changed;
  }

  get sources(): readonly Source[] {
    return this.#loaded.flatMap(({ source }) => source ?? []);
  }

  alarms(): readonly Alarm[] {
    return this.#loaded.flatMap(({ settings, source, skipped = [], problem }) => {
      const key = `attestation.${this.#list}[${settings.name}]`;
      if (problem !== undefined) return [evidenceFilesAlarm(key, problem, source !== undefined)];
      return skipped.slice(0, MAX_SKIPPED_SHOWN).map((why) => skippedAlarm(key, why));
    });
  }

  /**
   * Reads the new and changed sources, and returns a function that applies them.
   * @throws Error if `isStrict` and one of them has an unusable file
   */
  async prepare(config: LastmileConfig, isStrict: boolean): Promise<() => Promise<void>> {
    const next: Loaded<L, Source>[] = [];
    for (const settings of config.attestation[this.#list]) {
      const kept = this.#loaded.find((one) => JSON.stringify(one.settings) === JSON.stringify(settings));
      const one = kept ?? (await this.#load({ settings }, config));
      if (isStrict && kept === undefined && one.problem !== undefined)
        throw new Error(`attestation.${this.#list}[${settings.name}]: ${one.problem}`);
      next.push(one);
    }
    return async () => {
      this.close();
      this.#loaded = next;
      const paths = next.flatMap(({ settings }) =>
        Object.values(settings.files).flatMap((path) => path ?? []),
      );
      if (paths.length === 0) return;
      this.#watched = new WatchedFiles({
        paths,
        maxBytes: MAX_FILE_BYTES,
        changed: async () => {
          for (const one of next) await this.#load(one, config);
          await this.#changed();
        },
        onError: (message, error) => this.#log('warn', message, { error: String(error) }),
      });
      await this.#watched.start();
    };
  }

  /** Reads every file now, even an unchanged one, because its mode may have been the problem. */
  async poll(): Promise<void> {
    this.#watched?.forget();
    await this.#watched?.poll();
  }

  close(): void {
    this.#watched?.close();
    [this.#watched, this.#loaded] = [undefined, []];
  }

  async #load(one: Loaded<L, Source>, config: LastmileConfig): Promise<Loaded<L, Source>> {
    try {
      Object.assign(one, await this.#read(one.settings, config), { problem: undefined });
    } catch (error) {
      one.problem = (error as Error).message;
    }
    return one;
  }
}
