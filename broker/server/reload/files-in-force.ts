/**
 * Files that are read only when something starts, and have changed since: `status` names them until it is started again,
 * so that nobody believes in force what is merely written.
 */

import { stat } from 'node:fs/promises';
import type { TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { lastmile } from '../../common/command-hint.ts';
import type { Place, PlaceKind } from '../../common/config/paths.ts';
import type { LastmileConfig } from '../config/config.ts';

interface FilesInForceSources {
  readonly config: () => Pick<LastmileConfig, 'places' | 'tokens'>;
  readonly tokens: readonly Pick<TokenAdapter, 'name' | 'worker'>[];
}

/** Who reads a file once, when it starts. Undefined: what is there counts at once, or is ours alone to write. */
const READ_ONCE_BY: Readonly<Record<PlaceKind, 'worker' | undefined>> = {
  // ConfigInForce, PolicyHolder, TlsInForce and CourierInForce follow these, and say themselves what they refuse.
  configuration: undefined,
  policy: undefined,
  'witness-policy': undefined,
  'trust-bundle': undefined,
  certificate: undefined,
  'private-key': undefined,
  roots: undefined,
  jwks: undefined,
  'webhook-secret': undefined,
  'webhook-credential': undefined,
  // A worker that serves stays logged in, and the next login reads the PIN again.
  pin: undefined,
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

export class FilesInForce {
  readonly #sources: FilesInForceSources;

  constructor(sources: FilesInForceSources) {
    this.#sources = sources;
  }

  /** One line for each file that is not what is in force, with what takes it up. */
  async warnings(): Promise<readonly string[]> {
    const { places } = this.#sources.config();
    const found: (string | undefined)[] = [];
    // One after the other: on a file system that hangs each question holds a thread, of the four that also write the log.
    for (const place of places) found.push(await this.#warning(place));
    return [...new Set(found.filter((warning) => warning !== undefined))];
  }

  async #warning(place: Place): Promise<string | undefined> {
    if (READ_ONCE_BY[place.kind] === undefined) return undefined;
    const [startedAt, name] = this.#worker(place);
    // What does not run reads everything when it starts.
    if (startedAt === undefined || !(await hasChangedSince(place.path, startedAt))) return undefined;
    return `${place.key}: ${place.path} has changed since the worker of token ${name} read it: ${lastmile`tokens swap-module ${name} --reason '…'`} takes it up`;
  }

  #worker({ yaml }: Place): [number | undefined, string] {
    const name = this.#sources.config().tokens[Number(yaml[1])]?.name;
    const token = this.#sources.tokens.find((candidate) => candidate.name === name);
    return [token?.worker?.startedAt, name ?? ''];
  }
}

/**
 * By the time at which it, or a name for it, last changed. Its content is for whoever reads it: a module is large.
 */
async function hasChangedSince(path: string, time: number): Promise<boolean> {
  try {
    return (await stat(path)).ctimeMs > time;
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    // A variable need not be a path, and what has gone is told of by whoever misses it.
    if (code === 'ENOENT' || code === 'ENOTDIR' || code === 'ENAMETOOLONG') return false;
    throw error;
  }
}
