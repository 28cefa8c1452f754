/** Which user each child process runs as. The kernel then keeps their files and memory apart. */

import { stat } from 'node:fs/promises';
import { isolationReport, type RoleUsers, roleUsers } from '../../../hsm-adapters/processes/isolation.ts';
import { storesOf, type TokenPlace } from '../../../hsm-adapters/supervisor/token-files.ts';
import type { ProcessUsers } from '../../keys/tokens/process-users.ts';
import type { LastmileConfig } from './config.ts';

/** Users by role as lastmile.yaml wants them; undefined where there are none to be had. */
export function configuredUsers({ mode, uidBase }: LastmileConfig['isolation']): RoleUsers {
  return roleUsers({ uidBase, ...(mode === 'shared' ? { isRoot: false } : {}) });
}

/** @throws Error when users of their own are wanted and cannot be had */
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
 * Of the token workers, in the order of `tokens`: the user that owns the token's files. A token without files goes by its
 * position, and has the first free number where that one is another token's or in `taken`.
 */
export async function workerUsers(
  { isolation, tokens }: Pick<LastmileConfig, 'isolation' | 'tokens'>,
  taken: ProcessUsers['workers'] = [],
): Promise<ProcessUsers['workers']> {
  const roles = configuredUsers(isolation);
  const owners = await Promise.all(tokens.map((token) => ownerAmongWorkers(token, isolation.uidBase)));
  const used = new Set([...owners, ...taken.map((user) => user && user.uid - isolation.uidBase - 10)]);
  const numbers = owners.map((owner, position) => owner ?? (used.has(position) ? undefined : position));
  let free = 0;
  return tokens.map(({ groups }, position) => {
    while (used.has(free) || numbers.includes(free)) free++;
    return roles.worker(numbers[position] ?? free++, groups);
  });
}

/**
 * Which worker's user the token's files belong to: the number stays with them, whatever the order in lastmile.yaml. Its
 * directory decides, and then what the tokens are in.
 */
export async function ownerAmongWorkers(token: TokenPlace, uidBase: number): Promise<number | undefined> {
  for (const path of [token.directory, ...(await storesOf(token)).map((store) => store.path)]) {
    const number = ((await ownerOf(path)) ?? 0) - uidBase - 10;
    if (number >= 0 && number <= 999) return number;
  }
  return undefined;
}

async function ownerOf(path: string): Promise<number | undefined> {
  try {
    return (await stat(path)).uid;
  } catch (error) {
    // Missing or closed: the worker's start names it (token-files.ts), and other tokens serve.
    if ((error as NodeJS.ErrnoException).code === undefined) throw error;
    return undefined;
  }
}
