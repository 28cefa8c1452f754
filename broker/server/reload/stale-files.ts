/** Detects changes to files that a worker reads only at startup, which `status` lists until it restarts. */

import { stat } from 'node:fs/promises';
import type { TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { lastmileLine } from '../../base/command-hint.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import type { ConfiguredPath, ConfiguredPathKind } from '../../common/config/paths.ts';
import type { LastmileConfig } from '../config/config.ts';

interface StaleFileSources {
  readonly config: () => Pick<LastmileConfig, 'places' | 'tokens'>;
  readonly tokens: readonly Pick<TokenAdapter, 'name' | 'worker'>[];
}

/** Undefined if changes apply without a restart, or if only Lastmile writes the file. */
const READ_ONCE_BY: Readonly<Record<ConfiguredPathKind, 'worker' | undefined>> = {
  // The reloaders watch these files and report their own rejections.
  configuration: undefined,
  policy: undefined,
  'witness-policy': undefined,
  'trust-bundle': undefined,
  certificate: undefined,
  'private-key': undefined,
  roots: undefined,
  jwks: undefined,
  'ek-list': undefined,
  collateral: undefined,
  'public-keys': undefined,
  'sigstore-root': undefined,
  'webhook-secret': undefined,
  'webhook-credential': undefined,
  // A log keeps its origin, so a reload rejects another.
  origin: undefined,
  // A running worker stays logged in, and its next login reads the PIN again.
  pin: undefined,
  'sealed-pin': undefined,
  'pin-credential': undefined,
  'pin-command': undefined,
  hook: undefined,
  // Read at each connection.
  password: undefined,
  'password-credential': undefined,
  module: 'worker',
  'module-variable': 'worker',
  'token-directory': undefined,
  'token-log': undefined,
  'state-directory': undefined,
  'log-directory': undefined,
  metrics: undefined,
  'sink-file': undefined,
};

export class StaleFileDetector {
  readonly #sources: StaleFileSources;

  constructor(sources: StaleFileSources) {
    this.#sources = sources;
  }

  /** Returns an alarm for each changed file, with the command that applies the change. */
  async alarms(): Promise<readonly Alarm[]> {
    const { places } = this.#sources.config();
    const found: (Alarm | undefined)[] = [];
    // Check sequentially: a hung `stat` blocks one of the four pool threads that also write the audit log.
    for (const place of places) found.push(await this.#alarm(place));
    const changed = found.filter((one) => one !== undefined);
    return [...new Map(changed.map((one) => [one.summary, one])).values()];
  }

  async #alarm(place: ConfiguredPath): Promise<Alarm | undefined> {
    if (READ_ONCE_BY[place.kind] === undefined) return undefined;
    const [startedAt, name] = this.#worker(place);
    // A stopped worker will read the current files when it starts.
    if (startedAt === undefined || !(await hasChangedSince(place.path, startedAt))) return undefined;
    const summary = `${place.key}: ${place.path} has changed since the worker of token ${name} read it`;
    const command = lastmileLine`tokens swap-module ${name} --reason '…'`;
    return alarm('module-file-changed', {
      about: [name],
      summary,
      remedy: [{ command, note: 'load it' }],
    });
  }

  #worker({ yaml }: ConfiguredPath): [number | undefined, string] {
    const name = this.#sources.config().tokens[Number(yaml[1])]?.name;
    const token = this.#sources.tokens.find((candidate) => candidate.name === name);
    return [token?.worker?.startedAt, name ?? ''];
  }
}

/** Compares the ctime, which also changes on a rename or a new link. A module is too large to read. */
async function hasChangedSince(path: string, time: number): Promise<boolean> {
  try {
    return (await stat(path)).ctimeMs > time;
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    // An environment variable need not be a path, and the process that needs a missing file reports it.
    if (code === 'ENOENT' || code === 'ENOTDIR' || code === 'ENAMETOOLONG') return false;
    throw error;
  }
}
