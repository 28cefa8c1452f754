/** Finds the directories and devices that a PKCS#11 module uses on this host, so that a sandbox can admit them. */

import { readdirSync, type Stats, statSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import type { ChildUser } from '../../../../hsm-adapters/processes/child-side.ts';
import { roleUsers } from '../../../../hsm-adapters/processes/isolation.ts';
import { findProfile } from '../../../../hsm-adapters/profiles/profiles.ts';
import { suggestProfile } from '../../../../hsm-adapters/profiles/suggest.ts';
import { hasAccess, READ, WRITE } from '../../../../hsm-adapters/supervisor/token-files.ts';
import { shellWord } from '../../../common/command-hint.ts';
import { readBytesSync, readTextSync } from '../../../common/text/read-file.ts';
import { hasGroup } from '../../shared/host-groups.ts';
import type { ProductionSettings } from './templates.ts';

type Token = Pick<ProductionSettings['token'], 'module' | 'profile' | 'directory' | 'environment' | 'groups'>;

interface ModuleAccess {
  /** The paths that the module's variables and configuration files name. */
  readonly named: readonly string[];
  readonly writable: readonly string[];
  readonly devices: readonly string[];
  readonly usesUsb: boolean;
}

const MAX_CONFIGURATION_BYTES = 65_536;
/** What a module opens without being told to, by HSM profile. Paths that do not exist are ignored. */
const DEFAULT_PATHS: Readonly<Record<string, readonly string[]>> = {
  luna: ['/etc/Chrystoki.conf', '/dev/k7pf0', '/dev/k7pf1', '/dev/k7pf2', '/dev/k7pf3'],
  opencryptoki: ['/var/lib/opencryptoki', '/run/lock/opencryptoki'],
  tpm2: ['/etc/tpm2_pkcs11', '/dev/tpmrm0'],
  yubihsm: ['yubihsm_pkcs11.conf'],
};

/** A path is writable if its owner or group lets the worker write, as it could while `doctor` tested the token. */
export function moduleAccess(token: Token): ModuleAccess {
  const { module, directory = '/', environment } = token;
  const given = [
    ...Object.values(environment).flatMap((value) => pathsIn(value) ?? [value]),
    ...profilesOf(token).flatMap((profile) => DEFAULT_PATHS[profile] ?? []),
  ].map((path) => resolve(directory, path));
  const settings = given.map(settingsIn).join('\n');
  const named = [...new Set([...given, ...(pathsIn(settings) ?? [])])].filter(statOf);

  const worker = workerOf(token);
  // A database or a log also creates files beside itself.
  const candidates = named.flatMap((path) => (statOf(path)?.isFile() ? [dirname(path), path] : [path]));
  const writable = [directory, ...candidates].filter((path) => isGrantedTo(worker, path));
  const store = tokenDirectoryOf(token);
  const outermost = [...new Set(store === undefined ? writable : [store, ...writable])];
  return {
    named,
    writable: outermost.filter((path) => !outermost.some((other) => path.startsWith(`${other}/`))),
    devices: named.filter((path) => statOf(path)?.isCharacterDevice()),
    usesUsb: settings.includes('yhusb://') || linksLibusb(module),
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

/** A module reads its files whichever profile is configured. */
function profilesOf({ profile, module }: Token): readonly string[] {
  return [profile, suggestProfile({ manufacturer: '', library: '', path: module })];
}

function storeSettingOf(token: Token) {
  return profilesOf(token).flatMap((profile) => findProfile(profile)?.tokenDirectory ?? [])[0];
}

function tokenDirectoryOf(token: Token): string | undefined {
  const { directory = '/', environment } = token;
  const store = storeSettingOf(token);
  if (store === undefined) return undefined;
  const file = resolve(directory, environment[store.variable] ?? store.file);
  const path = store.setting.exec(settingsIn(file))?.[1];
  return path === undefined ? undefined : resolve(directory, path);
}

function workerOf({ groups = [] }: Token): ChildUser {
  const worker = roleUsers({ isRoot: true }).worker(0, groups.filter(hasGroup));
  if (worker === undefined) throw new Error('a root broker has a user for each token worker');
  return worker;
}

/** Excludes what everyone may write, such as /tmp and /run/lock, which is not the module's own. */
function isGrantedTo(worker: ChildUser, path: string): boolean {
  const stats = statOf(path);
  if (stats === undefined) return false;
  if (!stats.isDirectory() && !stats.isFile()) return false;
  const isMember = stats.uid === worker.uid || worker.groups.includes(stats.gid);
  return isMember && hasAccess(worker, stats, WRITE);
}

/** Finds absolute paths, also in values such as `unix:path=/srv/x` and `configDir='sql:/srv/x'`. */
function pathsIn(text: string): readonly string[] | undefined {
  return text.match(/(?<=^|[\s=:'"])\/[\w.+@-][\w/.+@-]*/g)?.map((path) => resolve(path));
}

/** Returns a configuration file without its comment lines, or nothing if the path is not a small file. */
function settingsIn(path: string): string {
  const stats = statOf(path);
  if (stats?.isFile() !== true || stats.size > MAX_CONFIGURATION_BYTES) return '';
  return settingsOf(path).join('\n');
}

function settingsOf(file: string): readonly string[] {
  const lines = orUndefined(() => readTextSync(file))?.split('\n') ?? [];
  return lines.filter((line) => !/^\s*[#;]/.test(line));
}

function linksLibusb(module: string): boolean {
  const stats = statOf(module);
  if (stats?.isFile() !== true) return false;
  return orUndefined(() => readBytesSync(module, stats.size))?.includes('libusb-1.0.so') === true;
}

const statOf = (path: string): Stats | undefined => orUndefined(() => statSync(path));

/** `init` may run before the module is installed, or as a user who cannot read its files. */
function orUndefined<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}
