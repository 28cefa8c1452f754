/** Holds the active configuration and reloads lastmile.yaml. Each reload is atomic and audited. */

import { isDeepStrictEqual } from 'node:util';
import { type AddAuditDetail, auditedChange } from '../../audit/entry/audited-change.ts';
import type { AuditLog } from '../../audit/entry/entry.ts';
import { lastmileLine } from '../../base/command-hint.ts';
import { SerialWork } from '../../base/serial-work.ts';
import { messageOf } from '../../base/unknown.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import { Failure } from '../../common/errors/failure.ts';
import { type FileContent, readContent } from '../../common/fs/file-content.ts';
import { WatchedFiles } from '../../common/fs/watched-files.ts';
import type { Log } from '../../common/telemetry/log.ts';
import { type ConfigChange, changesBetween } from '../config/changes.ts';
import {
  ConfigError,
  type LastmileConfig,
  loadOwnConfig,
  MAX_CONFIG_BYTES,
  parseConfig,
} from '../config/config.ts';
import type { PreparedReload, ReloadableComponent } from '../config/reloadable.ts';

interface ConfigReloaderOptions {
  readonly config: LastmileConfig;
  readonly audit: Pick<AuditLog, 'append'>;
  /** Writes a runtime manifest for `current` to the audit log. */
  readonly announce: () => Promise<void>;
  readonly log: Log;
}

/** In characters. A rejection reason must fit in gRPC trailers, and the changes in a 64 KiB audit entry. */
const MAX_REFUSAL = 1500;
const MAX_RECORDED = 8000;

/** Applies one reload at a time. Never retries on a timer, because an attempt can start workers and log in to tokens. */
export class ConfigReloader {
  readonly #options: ConfigReloaderOptions;
  readonly #parts: ReloadableComponent[] = [];
  readonly #queue = new SerialWork();
  #current: LastmileConfig;
  #last = {
    since: new Date().toISOString(),
    changes: [] as readonly ConfigChange[],
    warnings: [] as readonly string[],
  };
  #refused: { readonly sha256: string; readonly why: string } | undefined;
  /** The requested reload in progress, and the file that it was requested for. */
  #requested: { readonly sha256: string; readonly refusal: Promise<Failure | undefined> } | undefined;
  #watched: WatchedFiles | undefined;

  constructor(options: ConfigReloaderOptions) {
    this.#options = options;
    this.#current = options.config;
  }

  get current(): LastmileConfig {
    return this.#current;
  }

  /** The time at which `current` was applied (RFC 3339), and the changes that it made. */
  get last(): {
    readonly since: string;
    readonly changes: readonly ConfigChange[];
    readonly warnings: readonly string[];
  } {
    return this.#last;
  }

  /** Registers components. They prepare and commit in registration order. */
  join(...parts: readonly ReloadableComponent[]): void {
    this.#parts.push(...parts);
  }

  /** Calls `apply` whenever a reload changes the result of `pick`. Use it for settings that cannot be rejected. */
  follow<T>(pick: (config: LastmileConfig) => T, apply: (value: T) => unknown): void {
    this.join({
      prepare: async (next, before) =>
        isDeepStrictEqual(pick(next), pick(before)) ? undefined : { commit: () => apply(pick(next)) },
    });
  }

  /** Call after all components have joined. No reload happens before this. */
  startWatching(): Promise<void> {
    this.#watched = new WatchedFiles({
      paths: [this.#current.file],
      maxBytes: MAX_CONFIG_BYTES,
      // If the audit log cannot be written, this rejects and the watcher calls it again at its next check.
      changed: async () => void (await this.#reloadIfChanged('file change', false)),
      onError: (message, error) => this.#options.log('warn', message, { error: String(error) }),
    });
    return this.#watched.start();
  }

  /**
   * Resolves when every process uses the new configuration. `by` is the SPIFFE ID or signal name to audit.
   * @throws Failure BUSY while the broker starts or stops; Failure CONFLICT or AuditError if nothing was applied
   */
  async reload(by: string): Promise<void> {
    const { sha256 } = await this.#queue.inTurn('request', () =>
      readContent(this.#current.file, MAX_CONFIG_BYTES),
    );
    // A caller that repeats its request after a timeout joins the running reload, and does not start its swaps again.
    if (this.#requested?.sha256 !== sha256)
      this.#requested = { sha256, refusal: this.#reloadIfChanged(by, true) };
    const requested = this.#requested;
    const refusal = await requested.refusal.finally(() => {
      if (this.#requested === requested) this.#requested = undefined;
    });
    if (refusal !== undefined) throw refusal;
  }

  /** Judges only the text, which defaults to the broker's own file. @throws Failure REQUEST_INVALID */
  async diff(
    content?: Uint8Array,
    name = this.#current.file,
  ): Promise<{
    changes: readonly ConfigChange[];
    objections: readonly string[];
    warnings: readonly string[];
  }> {
    const { file } = this.#current;
    const { bytes, problem } =
      content === undefined ? await readContent(file, MAX_CONFIG_BYTES) : { bytes: content, problem: '' };
    if (bytes === undefined) throw new Failure('REQUEST_INVALID', problem);
    try {
      return await this.#compare(
        parseConfig(bytes, { file, shown: name, origin: this.#current.audit.origin }),
      );
    } catch (cause) {
      if (!(cause instanceof ConfigError)) throw cause;
      throw new Failure('REQUEST_INVALID', reasonOf(cause), { cause });
    }
  }

  alarms(): readonly Alarm[] {
    const retry = { command: lastmileLine`config reload`, note: 'try again' };
    const differs = (id: Alarm['id'], why: string, remedy: Alarm['remedy']): Alarm => {
      const summary = `${this.#current.file} differs from the active configuration: ${why}`;
      return alarm(id, { summary, remedy });
    };
    const fix = {
      page: 'docs/runbooks/alerts.md#a-changed-file-is-not-applied',
      note: 'fix or undo the change',
    } as const;
    const lapsed = this.#lapses().map((why) =>
      differs('configuration-not-applied', why, [retry, { ...fix, when: 'the reload is rejected' }]),
    );
    if (this.#refused === undefined) return lapsed;
    const restart = {
      page: 'docs/runbooks/alerts.md#restart-the-broker',
      when: 'the change is intended and needs a restart',
    } as const;
    return [differs('configuration-rejected', this.#refused.why, [fix, retry, restart]), ...lapsed];
  }

  /** Stops watching. Resolves when any reload in progress has finished. */
  close(): Promise<void> {
    this.#watched?.close();
    this.#watched = undefined;
    return this.#queue.settled();
  }

  #lapses(): readonly string[] {
    return this.#parts.flatMap((part) => part.revertedSettings?.(this.#current) ?? []);
  }

  /** @returns the failure if the file is rejected */
  #reloadIfChanged(by: string, isRequested: boolean): Promise<Failure | undefined> {
    return this.#queue.inTurn('file', async () => {
      if (this.#watched === undefined) {
        return new Failure('BUSY', 'the broker is starting or stopping', { because: 'broker-restarting' });
      }
      const content = await readContent(this.#current.file, MAX_CONFIG_BYTES);
      const { sha256 } = content;
      if (sha256 === this.#current.sha256) {
        this.#refused = undefined;
        if (!isRequested || this.#lapses().length === 0) return undefined;
      }
      if (!isRequested && sha256 === this.#refused?.sha256) return undefined;
      const detail = { by, before: this.#current.sha256, configuration: sha256 };
      try {
        await auditedChange(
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
          `${key} needs a restart (${needsRestart}): undo the change, or restart the broker`,
      );
    for (const part of this.#parts) objections.push(...((await part.objections?.(next)) ?? []));
    return { changes, objections, warnings: lockoutWarnings(this.#current, next) };
  }

  async #replace({ bytes, sha256, problem }: FileContent, note: AddAuditDetail): Promise<void> {
    const { announce, log } = this.#options;
    const before = this.#current;
    const prepared: PreparedReload[] = [];
    try {
      if (bytes === undefined) throw new Error(problem);
      const next = loadOwnConfig(before.file, bytes);
      const { changes, objections, warnings } = await this.#compare(next);
      note({
        changes: truncate(changes.map(({ key, change }) => `${key}: ${change}`).join('; '), MAX_RECORDED),
      });
      if (objections.length > 0) throw new Error(objections.join('; '));
      for (const part of this.#parts) {
        const one = await part.prepare(next, before);
        if (one !== undefined) prepared.push(one);
      }
      for (const one of prepared) one.check?.();
      this.#current = next;
      this.#last = { since: new Date().toISOString(), changes, warnings };
      for (const warning of warnings) log('warn', warning);
      this.#refused = undefined;
    } catch (cause) {
      for (const one of prepared.toReversed()) await one.undo?.();
      const why = reasonOf(cause);
      this.#refused = { sha256, why };
      note({ why });
      log('error', 'changed configuration rejected: the previous one stays active', { why });
      const message = `${before.file} was rejected, and the configuration of ${this.#last.since} stays active: ${why}`;
      throw new Failure('CONFLICT', message, { because: 'setting-conflict', cause });
    }
    // Commit in one event-loop turn, so that no request sees a partial change, and the runtime manifest precedes every
    // entry written under the new configuration.
    const followed = await Promise.allSettled([
      ...prepared.map(async (one) => await one.commit()),
      announce(),
    ]);
    for (const outcome of followed) if (outcome.status === 'rejected') throw outcome.reason;
    log('info', 'configuration applied', {
      sha256,
      keys: this.#last.changes.map(({ key }) => key).join(' '),
    });
  }
}

function reasonOf(error: unknown): string {
  return truncate(messageOf(error).replaceAll('\n', '; '), MAX_REFUSAL);
}

function truncate(text: string, most: number): string {
  return (
    text.length <= most ? text : `${text.slice(0, most)}… (${text.length - most} more characters)`
  ).toWellFormed();
}

function lockoutWarnings(active: LastmileConfig, next: LastmileConfig): readonly string[] {
  if (active.administrators.some((id) => next.administrators.includes(id))) return [];
  return [
    `this configuration keeps none of the previous administrators. If no new one can connect, restore \`administrators\` in ${active.file} and restart the broker`,
  ];
}
