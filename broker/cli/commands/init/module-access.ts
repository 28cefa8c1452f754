/** Finds the directories and devices that a PKCS#11 module uses on this host, so that a sandbox can admit them. */

import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import type { ChildUser } from '../../../../hsm-adapters/processes/child-side.ts';
import { roleUsers } from '../../../../hsm-adapters/processes/isolation.ts';
import { hasAccess, READ, WRITE } from '../../../../hsm-adapters/supervisor/token-files.ts';
import { shellWord } from '../../../common/command-hint.ts';
import {
  modulePaths,
  orUndefined,
  settingsOf,
  statOf,
  storeSettingOf,
  tokenDirectoryOf,
  writablePaths,
} from '../../../common/config/module-paths.ts';
import { readBytesSync } from '../../../common/text/read-file.ts';
import { hasGroup } from '../../shared/host-groups.ts';
import type { SharedUser } from './shared-user.ts';
import type { ProductionSettings } from './templates.ts';

type Token = Pick<
  ProductionSettings['token'],
  'module' | 'profile' | 'directory' | 'environment' | 'groups'
> &
  SharedUser;

interface ModuleAccess {
  /** The paths that the module's variables and configuration files name. */
  readonly named: readonly string[];
  readonly writable: readonly string[];
  readonly devices: readonly string[];
  readonly usesUsb: boolean;
}

export function moduleAccess(token: Token): ModuleAccess {
  const { named, settings } = modulePaths(token);
  return {
    named,
    writable: writablePaths(token, workerOf(token)),
    devices: named.filter((path) => statOf(path)?.isCharacterDevice()),
    usesUsb: settings.includes('yhusb://') || linksLibusb(token.module),
  };
}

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
  return `the token's worker cannot create keys in ${closed.join(', ')}: for the directory of this token, run \`chown -R ${worker.uid} ${closed.length === 1 ? closed.map(shellWord).join('') : 'DIRECTORY'}\``;
}

function workerOf({ groups = [], user }: Token): ChildUser {
  const worker = roleUsers({ isRoot: true }).worker(0, groups.filter(hasGroup));
  if (worker === undefined) throw new Error('a root broker has a user for each token worker');
  return { ...worker, ...user };
}

function linksLibusb(module: string): boolean {
  const stats = statOf(module);
  if (stats?.isFile() !== true) return false;
  return orUndefined(() => readBytesSync(module, stats.size))?.includes('libusb-1.0.so') === true;
}
