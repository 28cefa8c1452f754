/** Assigns a user to each child process, so that the kernel isolates their files and memory from each other. */

import { stat } from 'node:fs/promises';
import { isolationReport, type RoleUsers, roleUsers } from '../../../hsm-adapters/processes/isolation.ts';
import { type TokenLocation, tokenPathsOf } from '../../../hsm-adapters/supervisor/token-files.ts';
import type { ProcessUsers } from '../../keys/tokens/process-users.ts';
import type { LastmileConfig } from './config.ts';

/** Returns the user for each process role. A role's user is undefined if all processes share one user. */
export function configuredUsers({ mode, uidBase }: LastmileConfig['isolation']): RoleUsers {
  return roleUsers({ uidBase, ...(mode === 'shared' ? { isRoot: false } : {}) });
}

/** @throws Error if `isolation.mode` is `users` and the broker does not run as root */
export async function processUsers(config: LastmileConfig): Promise<ProcessUsers> {
  const { isolation } = config;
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
    moreWorkers: (tokens, taken) => workerUsers({ isolation, tokens }, taken),
    isIsolated: (workers) => isolationReport([...others, ...workers]) === 'processes isolated by user id',
  };
}

/**
 * A worker runs as the worker user that owns its token's files. Otherwise the token's position selects the user,
 * or the first free one if that user belongs to another token or is in `taken`.
 */
export async function workerUsers(
  { isolation, tokens }: Pick<LastmileConfig, 'isolation' | 'tokens'>,
  taken: ProcessUsers['workers'] = [],
): Promise<ProcessUsers['workers']> {
  const roles = configuredUsers(isolation);
  const owners = await Promise.all(tokens.map((token) => owningWorkerIndex(token, isolation.uidBase)));
  const used = new Set([...owners, ...taken.map((user) => user && user.uid - isolation.uidBase - 10)]);
  const numbers = owners.map((owner, position) => owner ?? (used.has(position) ? undefined : position));
  let free = 0;
  return tokens.map(({ groups }, position) => {
    while (used.has(free) || numbers.includes(free)) free++;
    return roles.worker(numbers[position] ?? free++, groups);
  });
}

/** File ownership keeps the user stable when tokens are reordered. The working directory wins over the storage. */
export async function owningWorkerIndex(token: TokenLocation, uidBase: number): Promise<number | undefined> {
  for (const path of [token.directory, ...(await tokenPathsOf(token)).map((store) => store.path)]) {
    const number = ((await ownerOf(path)) ?? 0) - uidBase - 10;
    if (number >= 0 && number <= 999) return number;
  }
  return undefined;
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
