/** Restarts the egress process when its settings in lastmile.yaml, its secrets or its certificates change. */

import { hostname } from 'node:os';
import { isDeepStrictEqual } from 'node:util';
import type { EgressProcess, EgressProcessOptions } from '../../api/egress/parent/egress-supervisor.ts';
import { DEFAULT_RETRIES, type EgressProcessConfiguration } from '../../api/egress/protocol.ts';
import type { AuditLog } from '../../audit/entry/entry.ts';
import { lastmileLine } from '../../base/command-hint.ts';
import { type Alarm, alarm, warningsOf } from '../../common/alarms/alarm.ts';
import { configuredPathProblem } from '../../common/config/file-checks.ts';
import type { ConfiguredPath } from '../../common/config/paths.ts';
import { fileChangeStamp } from '../../common/fs/file-content.ts';
import { WatchedFiles } from '../../common/fs/watched-files.ts';
import { optionalCode } from '../../common/optional-code.ts';
import { VERSION } from '../../common/telemetry/version.ts';
import type { LastmileConfig } from '../config/config.ts';
import type { PreparedReload, ReloadableComponent } from '../config/reloadable.ts';

type ProcessOptions = Omit<EgressProcessOptions, 'configuration'>;

export const loadEgressCode = optionalCode(
  'the egress process',
  () => import('../../api/egress/parent/egress-supervisor.ts'),
);

/** Prefixes of the keys in lastmile.yaml that name files for the egress process to read. */
const FILE_KEYS = ['courier.', 'audit.witnesses.ca', 'audit.sinks[', 'telemetry.otlp.'];

/**
 * The egress process reads its files before it drops privileges, so reloading them takes a new process. A trial process
 * runs first, and if it fails the old process continues unchanged. The broker never reads the secrets; it detects
 * changes with `fileChangeStamp`.
 */
export class EgressReloader implements ReloadableComponent {
  readonly #options: ProcessOptions;
  #config: LastmileConfig;
  #egress: EgressProcess | undefined;
  /** The `fileChangeStamp` value of each file that the running process loaded, by path. */
  #stamps: ReadonlyMap<string, string>;
  #refusal = '';
  #unreachable: readonly string[] = [];
  #audit: Pick<AuditLog, 'append'> | undefined;
  #watched: WatchedFiles | undefined;

  /** If `config` needs the egress process, `loadEgressCode` must have resolved. */
  constructor(config: LastmileConfig, options: ProcessOptions) {
    this.#options = options;
    this.#config = config;
    this.#stamps = stampsOf(config);
    this.#egress = needsEgress(config)
      ? loadEgressCode.loaded().startEgressProcess(this.#optionsOf(config))
      : undefined;
  }

  /** The egress process, or undefined if no notification destinations are configured. */
  get notices(): Pick<EgressProcess, 'enqueueNotification'> | undefined {
    return this.#config.courier && this.#egress;
  }

  get egress(): EgressProcess | undefined {
    return this.#egress;
  }

  startWatching(audit: Pick<AuditLog, 'append'>): Promise<void> {
    this.#audit = audit;
    this.#watched?.close();
    this.#watched = new WatchedFiles({
      paths: [...this.#stamps.keys()],
      maxBytes: 0,
      read: (path) => ({ path, bytes: undefined, sha256: '', problem: fileChangeStamp(path) }),
      known: this.#stamps,
      changed: () => this.#renew(audit),
      onError: (message, error) => this.#options.log('warn', message, { error: String(error) }),
    });
    return this.#watched.start();
  }

  /** Also retries rejected files, because the cause may have been a parent directory's permissions. */
  async poll(): Promise<void> {
    if (this.#refusal !== '') this.#watched?.forget();
    await this.#watched?.poll();
    const before = this.#unreachable;
    if (before.length === 0) return;
    const now = await dryRun(this.#optionsOf(this.#config)).catch(() => before);
    if (this.#unreachable === before) this.#unreachable = now;
  }

  /** Lists peers that have been unreachable since the settings changed. The outage may be temporary. */
  warnings(): readonly string[] {
    return this.#unreachable;
  }

  refusals(): readonly string[] {
    return warningsOf(this.alarms());
  }

  alarms(): readonly Alarm[] {
    if (this.#refusal === '') return [];
    return [
      alarm('egress-files-rejected', {
        summary: `courier: its changed files were not applied, and the previous ones stay active: ${this.#refusal}`,
        remedy: [
          { page: 'docs/runbooks/alerts.md#a-changed-file-is-not-applied', note: 'correct the file' },
          { command: lastmileLine`config reload` },
        ],
      }),
    ];
  }

  async prepare(next: LastmileConfig): Promise<PreparedReload | undefined> {
    if (isDeepStrictEqual(configurationOf(next), configurationOf(this.#config))) return undefined;
    const stamps = stampsOf(next);
    const unreachable = needsEgress(next) ? await dryRun(this.#optionsOf(next)) : [];
    return {
      commit: async () => {
        const before = this.#egress;
        this.#watched?.close();
        [this.#config, this.#stamps, this.#refusal] = [next, stamps, ''];
        this.#unreachable = unreachable;
        for (const warning of unreachable) this.#options.log('warn', warning);
        this.#egress = needsEgress(next)
          ? (before ?? loadEgressCode.loaded().startEgressProcess(this.#optionsOf(next)))
          : undefined;
        if (!needsEgress(next)) await before?.stop();
        else await before?.replace(this.#optionsOf(next).configuration);
        if (this.#audit !== undefined) await this.startWatching(this.#audit);
      },
    };
  }

  async close(): Promise<void> {
    this.#audit = undefined;
    this.#watched?.close();
    await this.#egress?.stop();
  }

  async #renew(audit: Pick<AuditLog, 'append'>): Promise<void> {
    const config = this.#config;
    const isCurrent = (): boolean => config === this.#config && this.#audit !== undefined;
    const options = this.#optionsOf(config);
    const stamps = stampsOf(config);
    const files = [...stamps.keys()].filter((path) => stamps.get(path) !== this.#stamps.get(path));
    const refusal =
      filesOf(config).flatMap((place) => configuredPathProblem(place, config) ?? [])[0] ??
      (await dryRun(options).then(
        () => '',
        (error: Error) => error.message,
      ));
    if (!isCurrent()) return;
    this.#refusal = refusal;
    if (refusal !== '')
      return options.log('error', 'a file was rejected: the previous version stays active', {
        key: 'courier',
        why: refusal,
      });
    try {
      await audit.append({
        kind: 'method',
        subject: 'lastmile',
        operation: 'renew-courier',
        decision: 'allow',
        performed: 'yes',
        detail: { files },
      });
    } catch (error) {
      this.#refusal = 'the change cannot be recorded';
      throw error;
    }
    if (!isCurrent()) return;
    this.#stamps = stamps;
    await this.#egress?.replace(options.configuration);
    for (const file of files) options.log('info', 'a file was reloaded', { key: 'courier', file });
  }

  #optionsOf(config: LastmileConfig): EgressProcessOptions {
    return { ...this.#options, configuration: configurationOf(config) };
  }
}

async function dryRun(options: EgressProcessOptions): Promise<readonly string[]> {
  return await (await loadEgressCode()).dryRunEgressProcess(options);
}

export function needsEgress(config: LastmileConfig): boolean {
  return (
    config.courier !== undefined ||
    config.witnesses !== undefined ||
    config.audit.sinks.length > 0 ||
    config.telemetry.otlp !== undefined
  );
}

/** Returns the egress process's settings. Any change in them replaces the process. */
function configurationOf(config: LastmileConfig): EgressProcessConfiguration {
  return {
    ...(config.courier ?? { destinations: [], giveUpAfterMs: 0 }),
    ...DEFAULT_RETRIES,
    sinks: {
      source: { origin: config.audit.origin, hostname: hostname(), version: VERSION },
      all: config.audit.sinks,
    },
    witnesses: config.witnesses && {
      urls: config.witnesses.policy.witnesses.flatMap(({ url }) => url ?? []),
      caFile: config.witnesses.caFile,
      timeoutMs: config.witnesses.timeoutMs,
    },
    collector: config.telemetry.otlp?.collector,
    egress: config.egress,
    serviceFiles: filesOf(config).flatMap(({ yaml, path }) => (yaml[0] === 'courier' ? [] : [path])),
  };
}

function filesOf({ places }: LastmileConfig): readonly ConfiguredPath[] {
  return places.filter(
    ({ key, kind }) =>
      FILE_KEYS.some((prefix) => key.startsWith(prefix)) && kind !== 'hook' && kind !== 'sink-file',
  );
}

function stampsOf(config: LastmileConfig): ReadonlyMap<string, string> {
  return new Map(filesOf(config).map(({ path }) => [path, fileChangeStamp(path)]));
}
