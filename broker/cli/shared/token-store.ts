/** Checks a worker's access to a module's token store, so that `init` and `doctor` reach the same conclusions. */

import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import type { ChildUser } from '../../../hsm-adapters/processes/child-side.ts';
import { roleUsers } from '../../../hsm-adapters/processes/isolation.ts';
import { hasAccess, READ, WRITE } from '../../../hsm-adapters/supervisor/token-files.ts';
import { shellPath } from '../../base/command-hint.ts';
import {
  orUndefined,
  settingsOf,
  statOf,
  storeSettingOf,
  tokenDirectoryOf,
} from '../../common/config/module-paths.ts';
import { hasGroup } from './host-groups.ts';

type Token = Parameters<typeof tokenDirectoryOf>[0] & {
  readonly groups?: readonly string[];
  /** Defaults to the user of a root broker's first worker. */
  readonly user?: Pick<ChildUser, 'uid' | 'gid'> | undefined;
};

/** Returns the group without which the worker cannot read the module's default configuration, as on Debian. */
export function defaultStoreGroups(token: Token): readonly string[] {
  const store = storeSettingOf(token);
  if (store === undefined || store.variable in token.environment) return [];
  const stats = statOf(store.file);
  if (stats === undefined || hasAccess(workerOf(token), stats, READ)) return [];
  const entries = settingsOf('/etc/group').map((line) => line.split(':'));
  const name = entries.find(([, , gid]) => gid === String(stats.gid))?.[0];
  return name !== undefined && hasGroup(name) ? [name] : [];
}

/** A module can log in to a token that it cannot write, and then fails only when it creates a key. */
export function unwritableTokenWarning(token: Token): string | undefined {
  const store = tokenDirectoryOf(token);
  if (store === undefined) return undefined;
  const worker = workerOf(token);
  const tokens = orUndefined(() => readdirSync(store))?.map((name) => join(store, name)) ?? [];
  const closed = tokens.filter((path) => {
    const stats = statOf(path);
    return stats?.isDirectory() === true && !hasAccess(worker, stats, READ | WRITE);
  });
  if (closed.length === 0) return undefined;
  const path = closed.length === 1 ? closed.map(shellPath).join('') : 'DIRECTORY';
  return `the token's worker cannot create keys in ${closed.join(', ')}: for the directory of this token, run \`chown -R ${worker.uid} ${path}\` and \`chmod -R u+rwX ${path}\``;
}

export function workerOf({ groups = [], user }: Token): ChildUser {
  const worker = roleUsers({ isRoot: true }).worker(0, groups.filter(hasGroup));
  if (worker === undefined) throw new Error('a root broker has a user for each token worker');
  return { ...worker, ...user };
}
