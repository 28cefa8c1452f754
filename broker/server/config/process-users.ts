/** Assigns a user to each child process, so that the kernel isolates their files and memory from each other. */

import { stat } from 'node:fs/promises';
import type { TokenConfig } from '../../../hsm-adapters/adapter.ts';
import type { ChildUser } from '../../../hsm-adapters/processes/child-process.ts';
import {
  isolationReport,
  type RoleUsers,
  roleUsers,
  WORKER_UID_OFFSET,
} from '../../../hsm-adapters/processes/isolation.ts';
import { type TokenLocation, tokenPathsOf } from '../../../hsm-adapters/supervisor/token-files.ts';
import { modulePaths, tokenDirectoryOf } from '../../common/config/module-paths.ts';
import { MAX_WORKER_NUMBER } from '../../common/state-files/schemas.ts';
import type { ProcessUsers } from '../../keys/tokens/process-users.ts';
import type { LastmileConfig } from './config.ts';
import { deviceOf, readRecordedUsers, recordUsers } from './recorded-users.ts';

type Settings = Pick<LastmileConfig, 'isolation' | 'state' | 'tokens'>;

/** Returns the user for each process role. A role's user is undefined if all processes share one user. */
export function configuredUsers({ mode, uidBase }: LastmileConfig['isolation']): RoleUsers {
  return roleUsers({ uidBase, ...(mode === 'shared' ? { isRoot: false } : {}) });
}

/** @throws Error if `isolation.mode` is `users` and the broker does not run as root */
export async function processUsers(config: Settings): Promise<ProcessUsers> {
  const { isolation, state } = config;
  const roles = configuredUsers(isolation);
  if (isolation.mode === 'users' && roles.gateway === undefined) {
    throw new Error('isolation.mode is `users`, which needs the broker to be started as root');
  }
  const others = [
    roles.gateway,
    roles.controlGateway,
    roles.courier,
    roles.publicationGateway,
    roles.metricsGateway,
  ];
  return {
    roles,
    workers: await workerUsers(config),
    assign: (tokens, running) => workerUsers({ isolation, state, tokens }, running),
    record: async (tokens, workers) => {
      const current = tokens.flatMap((token, at) =>
        workerNumbers([workers[at]?.uid], isolation.uidBase).map((number) => ({
          name: token.name,
          device: deviceOf(token),
          number,
        })),
      );
      if (current.length > 0) await recordUsers(state, current);
    },
    isIsolated: (workers) => isolationReport([...others, ...workers]) === 'processes isolated by user id',
  };
}

/**
 * Returns each token's user, and writes nothing. A running worker keeps its user. Otherwise the owner of the paths in
 * lastmile.yaml decides, which lets an operator choose, and is the only way for two tokens to share a user. The other
 * tokens follow `rules`.
 */
export async function workerUsers(
  { isolation, state, tokens }: Settings,
  running: ReadonlyMap<string, ChildUser | undefined> = new Map(),
): Promise<ProcessUsers['workers']> {
  const { uidBase } = isolation;
  const roles = configuredUsers(isolation);
  if (roles.gateway === undefined) return tokens.map(() => undefined);
  const numbers = await Promise.all(
    tokens.map(async (token) => {
      const [current] = workerNumbers([running.get(token.name)?.uid], uidBase);
      return current ?? (await configuredOwner(token, uidBase));
    }),
  );
  const recorded = await readRecordedUsers(state);
  const reserved = new Set([
    ...recorded.map(({ number }) => number),
    ...workerNumbers(
      [...running.values()].map((user) => user?.uid),
      uidBase,
    ),
  ]);
  const unused = [...Array(MAX_WORKER_NUMBER + 1).keys()].filter((number) => !reserved.has(number));
  const ofName = (token: TokenConfig) =>
    recorded.filter(({ name }) => name === token.name).map(({ number }) => number);
  const ofDevice = (token: TokenConfig) =>
    recorded.filter(({ device }) => device === deviceOf(token)).map(({ number }) => number);

  // Each rule applies to all tokens before the next, so that a weaker claim never takes another token's user.
  const rules: readonly ((token: TokenConfig, position: number) => number[] | Promise<number[]>)[] = [
    // An unchanged token, a renamed one, and one with new settings.
    (token) => ofName(token).filter((number) => ofDevice(token).includes(number)),
    ofDevice,
    ofName,
    // A state without this record used the position, so prefer that among the owners of a module's files.
    async (token, position) => (await moduleOwners(token, uidBase)).filter((number) => number === position),
    (token) => moduleOwners(token, uidBase),
    (_, position) => unused.filter((number) => number === position),
    () => unused,
  ];
  for (const rule of rules) {
    for (const [position, token] of tokens.entries()) {
      numbers[position] ??= (await rule(token, position)).find((number) => !numbers.includes(number));
    }
  }
  return tokens.map(({ name, groups }, position) => {
    const number = numbers[position];
    if (number === undefined) throw new Error(`no user id is left for the worker of token ${name}`);
    return roles.worker(number, groups);
  });
}

/** Returns the number of the worker user that owns the files of a token which is not configured yet. */
export async function owningWorkerIndex(token: TokenLocation, uidBase: number): Promise<number | undefined> {
  return (await configuredOwner(token, uidBase)) ?? (await moduleOwners(token, uidBase))[0];
}

/** The working directory wins over the storage. */
async function configuredOwner(token: TokenLocation, uidBase: number): Promise<number | undefined> {
  const paths = [token.directory, ...(await tokenPathsOf(token)).map(({ path }) => path)];
  return (await ownersOf(paths, uidBase))[0];
}

/** Also covers the paths that only the module's own configuration names. */
function moduleOwners(token: TokenLocation, uidBase: number): Promise<number[]> {
  return ownersOf([tokenDirectoryOf(token) ?? token.directory, ...modulePaths(token).named], uidBase);
}

async function ownersOf(paths: readonly string[], uidBase: number): Promise<number[]> {
  return workerNumbers(await Promise.all(paths.map(ownerOf)), uidBase);
}

/** Omits the user ids that are not a worker's. */
function workerNumbers(uids: readonly (number | undefined)[], uidBase: number): number[] {
  return uids
    .map((uid = 0) => uid - uidBase - WORKER_UID_OFFSET)
    .filter((number) => number >= 0 && number <= MAX_WORKER_NUMBER);
}

async function ownerOf(path: string): Promise<number | undefined> {
  try {
    return (await stat(path)).uid;
  } catch (error) {
    // The worker reports a missing or inaccessible path at startup (token-files.ts), and other tokens still serve.
    if ((error as NodeJS.ErrnoException).code === undefined) throw error;
    return undefined;
  }
}
