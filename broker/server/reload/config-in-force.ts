/** lastmile.yaml as it is in force, and how a changed file replaces it: whole or not at all, and on record. */

import { isDeepStrictEqual } from 'node:util';
import type { AuditLog } from '../../audit/entry/entry.ts';
import { type Note, recordedChange } from '../../audit/entry/recorded-change.ts';
import { lastmile } from '../../common/command-hint.ts';
import { Failure } from '../../common/errors/failure.ts';
import { type FileContent, readContent } from '../../common/fs/file-content.ts';
import { WatchedFiles } from '../../common/fs/watched-files.ts';
import type { Log } from '../../common/telemetry/log.ts';
import { SerialWork } from '../../state/restriction-writes.ts';
import { type ConfigChange, changesBetween } from '../config/changes.ts';
import {
  ConfigError,
  type LastmileConfig,
  loadConfig,
  MAX_CONFIG_BYTES,
  parseConfig,
} from '../config/config.ts';
import type { ConfigPart, Prepared } from '../config/config-part.ts';

interface ConfigInForceOptions {
  readonly config: LastmileConfig;
  readonly audit: Pick<AuditLog, 'append'>;
  /** Writes a software generation with `current`. */
  readonly announce: () => Promise<void>;
  readonly log: Log;
}

/** Characters of a refusal, which travels in gRPC trailers, and of the changes in an entry, which has at most 64 KiB. */
const MAX_REFUSAL = 1500;
const MAX_RECORDED = 8000;

/**
 * One change at a time. A file that was refused is tried again when it changes, or when somebody asks: never by the clock, because
 * a try can start workers and log in.
 */
export class ConfigInForce {
  readonly #options: ConfigInForceOptions;
  readonly #parts: ConfigPart[] = [];
  readonly #turns = new SerialWork();
  #current: LastmileConfig;
  #last = { since: new Date().toISOString(), changes: [] as readonly ConfigChange[] };
  #refused: { readonly sha256: string; readonly why: string } | undefined;
  #watched: WatchedFiles | undefined;

  constructor(options: ConfigInForceOptions) {
    this.#options = options;
    this.#current = options.config;
  }

  get current(): LastmileConfig {
    return this.#current;
  }

  /** When `current` came into force (RFC 3339), and what it changed. */
  get last(): { readonly since: string; readonly changes: readonly ConfigChange[] } {
    return this.#last;
  }

  /** Parts prepare and commit in the order in which they have joined. */
  join(...parts: readonly ConfigPart[]): void {
    this.#parts.push(...parts);
  }

  /** For settings that cannot be refused: `apply` is called whenever what `pick` returns has changed. */
  follow<T>(pick: (config: LastmileConfig) => T, apply: (value: T) => unknown): void {
    this.join({
      prepare: async (next, before) =>
        isDeepStrictEqual(pick(next), pick(before)) ? undefined : { commit: () => apply(pick(next)) },
    });
  }

  /** To be called when all parts have joined: nothing changes before. */
  startWatching(): Promise<void> {
    this.#watched = new WatchedFiles({
      paths: [this.#current.file],
      maxBytes: MAX_CONFIG_BYTES,
      // Where the log cannot be written this rejects, and is called again at the next look.
      changed: async () => void (await this.#look('file change', false)),
      onTrouble: (message, error) => this.#options.log('warn', message, { error: String(error) }),
    });
    return this.#watched.start();
  }

  /**
   * Reads the file now. Resolves when every process goes by it.
   *
   * @param by for the log: a SPIFFE ID, or a signal
   * @throws Failure CONFLICT: nothing has changed; BUSY while the broker starts or stops. AuditError: nothing has changed.
   */
  async reload(by: string): Promise<void> {
    const refusal = await this.#look(by, true);
    if (refusal !== undefined) throw refusal;
  }

  /**
   * What a file would change, and why it would be refused, as far as its text tells.
   *
   * @param content undefined: the broker's own file
   * @throws Failure REQUEST_INVALID with its mistakes
   */
  async diff(
    content?: Uint8Array,
    name = this.#current.file,
  ): Promise<{ changes: readonly ConfigChange[]; objections: readonly string[] }> {
    const { file } = this.#current;
    const { bytes, problem } =
      content === undefined ? await readContent(file, MAX_CONFIG_BYTES) : { bytes: content, problem: '' };
    if (bytes === undefined) throw new Failure('REQUEST_INVALID', problem);
    try {
      return await this.#compare(parseConfig(bytes, { file, shown: name }));
    } catch (cause) {
      if (!(cause instanceof ConfigError)) throw cause;
      throw new Failure('REQUEST_INVALID', reasonOf(cause), { cause });
    }
  }

  warnings(): readonly string[] {
    return [...(this.#refused === undefined ? [] : [this.#refused.why]), ...this.#lapses()].map(
      (why) =>
        `${this.#current.file} is not what is in force: ${why}; ${lastmile`config reload`} tries again`,
    );
  }

  /** Resolves when a change that is under way has ended. */
  close(): Promise<void> {
    this.#watched?.close();
    this.#watched = undefined;
    return this.#turns.settled();
  }

  #lapses(): readonly string[] {
    return this.#parts.flatMap((part) => part.lapses?.(this.#current) ?? []);
  }

  /** @returns why the file is refused */
  #look(by: string, isAsked: boolean): Promise<Failure | undefined> {
    return this.#turns.inTurn('file', async () => {
      if (this.#watched === undefined) return new Failure('BUSY', 'the broker is starting or stopping');
      const content = await readContent(this.#current.file, MAX_CONFIG_BYTES);
      const { sha256 } = content;
      if (sha256 === this.#current.sha256) {
        this.#refused = undefined;
        if (!isAsked || this.#lapses().length === 0) return undefined;
      }
      if (!isAsked && sha256 === this.#refused?.sha256) return undefined;
      const detail = { by, before: this.#current.sha256, configuration: sha256 };
      try {
        await recordedChange(
          this.#options.audit,
          { kind: 'method', subject: 'lastmile', operation: 'configure', decision: 'allow', detail },
          (note) => this.#replace(content, note),
        );
        return undefined;
      } catch (error) {
        if (error instanceof Failure && error.reason === 'CONFLICT') return error;
        throw error;
      }
    });
  }

  async #compare(next: LastmileConfig) {
    const changes = changesBetween(this.#current.settings, next.settings);
    const objections = changes
      .filter(({ needsRestart }) => needsRestart !== '')
      .map(
        ({ key, needsRestart }) =>
          `${key} needs a restart (${needsRestart}): put it back, or restart the broker`,
      );
    for (const part of this.#parts) objections.push(...((await part.objections?.(next)) ?? []));
    return { changes, objections };
  }

  async #replace({ bytes, sha256, problem }: FileContent, note: Note): Promise<void> {
    const { announce, log } = this.#options;
    const before = this.#current;
    const prepared: Prepared[] = [];
    try {
      if (bytes === undefined) throw new Error(problem);
      const next = loadConfig(before.file, bytes);
      const { changes, objections } = await this.#compare(next);
      note({ changes: cut(changes.map(({ key, change }) => `${key}: ${change}`).join('; '), MAX_RECORDED) });
      if (objections.length > 0) throw new Error(objections.join('; '));
      for (const part of this.#parts) {
        const one = await part.prepare(next, before);
        if (one !== undefined) prepared.push(one);
      }
      for (const one of prepared) one.check?.();
      this.#current = next;
      this.#last = { since: new Date().toISOString(), changes };
      this.#refused = undefined;
    } catch (cause) {
      for (const one of prepared.toReversed()) await one.undo?.();
      const why = reasonOf(cause);
      this.#refused = { sha256, why };
      note({ why });
      log('error', 'changed configuration refused: the old one stays in force', { why });
      const message = `${before.file} is refused, and the configuration of ${this.#last.since} stays in force: ${why}`;
      throw new Failure('CONFLICT', message, { cause });
    }
    // In one turn of the event loop: no request finds half of it, and the generation is in the log before what is done under it.
    const followed = await Promise.allSettled([
      ...prepared.map(async (one) => await one.commit()),
      announce(),
    ]);
    for (const outcome of followed) if (outcome.status === 'rejected') throw outcome.reason;
    log('info', 'configuration in force', {
      sha256,
      keys: this.#last.changes.map(({ key }) => key).join(' '),
    });
  }
}

function reasonOf(error: unknown): string {
  return cut((error instanceof Error ? error.message : String(error)).replaceAll('\n', '; '), MAX_REFUSAL);
}

function cut(text: string, most: number): string {
  return (
    text.length <= most ? text : `${text.slice(0, most)}… (${text.length - most} more characters)`
  ).toWellFormed();
}
