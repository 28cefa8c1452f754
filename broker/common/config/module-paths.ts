/** Finds the paths that a PKCS#11 module uses on this host, from its variables and its own configuration files. */

import { type Stats, statSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import type { ChildUser } from '../../../hsm-adapters/processes/child-side.ts';
import { findProfile } from '../../../hsm-adapters/profiles/profiles.ts';
import { suggestProfile } from '../../../hsm-adapters/profiles/suggest.ts';
import { hasAccess, type TokenLocation, WRITE } from '../../../hsm-adapters/supervisor/token-files.ts';
import { decodeLossily } from '../../base/decode.ts';
import { readBytesSync } from '../text/read-file.ts';

type Token = Omit<TokenLocation, 'directory'> & { readonly directory?: string | undefined };

const MAX_CONFIGURATION_BYTES = 65_536;
/** What a module opens without being told to, by HSM profile. Paths that do not exist are ignored. */
const DEFAULT_PATHS: Readonly<Record<string, readonly string[]>> = {
  luna: ['/etc/Chrystoki.conf', '/dev/k7pf0', '/dev/k7pf1', '/dev/k7pf2', '/dev/k7pf3'],
  opencryptoki: ['/var/lib/opencryptoki', '/run/lock/opencryptoki'],
  tpm2: ['/etc/tpm2_pkcs11', '/dev/tpmrm0'],
  yubihsm: ['yubihsm_pkcs11.conf'],
};

/** Returns the existing paths that the module's variables and configuration files name, and the text of those files. */
export function modulePaths(token: Token): { readonly named: readonly string[]; readonly settings: string } {
  const { directory = '/', environment } = token;
  const given = [
    ...Object.values(environment).flatMap((value) => pathsIn(value) ?? [value]),
    ...profilesOf(token).flatMap((profile) => DEFAULT_PATHS[profile] ?? []),
  ].map((path) => resolve(directory, path));
  const settings = given.map(settingsIn).join('\n');
  return { named: [...new Set([...given, ...(pathsIn(settings) ?? [])])].filter(statOf), settings };
}

/** A path is writable if its owner or group lets the worker write, as it could while `doctor` tested the token. */
export function writablePaths(token: Token, worker: ChildUser): readonly string[] {
  const { named } = modulePaths(token);
  // A database or a log also creates files beside itself.
  const candidates = named.flatMap((path) => (statOf(path)?.isFile() ? [dirname(path), path] : [path]));
  const writable = [token.directory ?? '/', ...candidates].filter((path) => isGrantedTo(worker, path));
  const store = tokenDirectoryOf(token);
  const all = [...new Set(store === undefined ? writable : [store, ...writable])];
  return all.filter((path) => !all.some((other) => path.startsWith(`${other}/`)));
}

/** A module reads its files whichever profile is configured. */
function profilesOf({ profile, module }: Token): readonly string[] {
  return [profile, suggestProfile({ manufacturer: '', library: '', path: module })];
}

export function storeSettingOf(token: Token) {
  return profilesOf(token).flatMap((profile) => findProfile(profile)?.tokenDirectory ?? [])[0];
}

export function tokenDirectoryOf(token: Token): string | undefined {
  const { directory = '/', environment } = token;
  const store = storeSettingOf(token);
  if (store === undefined) return undefined;
  const file = resolve(directory, environment[store.variable] ?? store.file);
  const path = store.setting.exec(settingsIn(file))?.[1];
  return path === undefined ? undefined : resolve(directory, path);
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

export function settingsOf(file: string): readonly string[] {
  // A vendor's comment in another encoding must not hide the settings from the checks.
  const lines = orUndefined(() => decodeLossily(readBytesSync(file), file))?.split('\n') ?? [];
  return lines.filter((line) => !/^\s*[#;]/.test(line));
}

export const statOf = (path: string): Stats | undefined => orUndefined(() => statSync(path));

/** `init` may run before the module is installed, or as a user who cannot read its files. */
export function orUndefined<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}
