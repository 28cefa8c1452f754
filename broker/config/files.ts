/** What lastmile.yaml refers to: is it there, who else can read or change it, and is it made for development? */

import { X509Certificate } from 'node:crypto';
import { readFileSync, type Stats, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { TokenConfig } from '../../hsm-adapters/adapter.ts';
import type { YamlPath } from '../../policy/source/source.ts';
import { pathWaySync } from '../files/path-way.ts';

/** Stands beside everything that `lastmile init` makes for development. */
export const DEVELOPMENT_MARKER = 'DEVELOPMENT';

export type FileFinding = string | undefined;

/** Where findings go. */
export interface Findings {
  /** Nothing for `undefined`. */
  add(path: YamlPath, message: FileFinding, expected?: string): void;
}

export function findMissing(path: string): FileFinding {
  const found = status(path);
  if (found === undefined) return `there is no file ${path}`;
  return found.isFile() ? undefined : `${path} is not a file`;
}

/** What no worker of this token can do without. A start goes on with the other tokens; a reload is refused. */
export function missingFilesOf({ name, module, pin, directory }: TokenConfig): readonly string[] {
  return [
    findMissing(module),
    pin.kind === 'credential' ? undefined : findMissing(pin.kind === 'file' ? pin.path : pin.argv[0]!),
    status(directory) === undefined ? `there is no directory ${directory}` : undefined,
  ].flatMap((finding) => (finding === undefined ? [] : [`tokens[${name}]: ${finding}`]));
}

/** A secret must be the broker's or root's, and nobody else's to read. Nothing is found about what is not there. */
export function findExposed(path: string): FileFinding {
  const found = status(path);
  if (found === undefined) return undefined;
  if (!found.isFile()) return `${path} is not a file`;
  const mode = found.mode & 0o777;
  if ((mode & 0o077) !== 0) {
    return `${path} can be read or changed by others (mode ${octal(mode)}): run \`chmod 600 ${path}\``;
  }
  const owner = foreignOwner(found);
  return owner === undefined ? undefined : `${path} belongs to user ${owner}, who can read it`;
}

/** User ids that may own something beside root and this process's own. */
export type Owners = { readonly from: number; readonly to: number } | 'anybody' | undefined;

/**
 * What decides must not be changed by others. `groups`: not by the file's group either. Nothing is found about what is
 * not there.
 */
export function findChangeable(
  path: string,
  groups: boolean,
  { isDirectory = false, owners }: { readonly isDirectory?: boolean; readonly owners?: Owners } = {},
): FileFinding {
  const found = status(path);
  if (found === undefined) return undefined;
  if (!found.isFile() && !(isDirectory && found.isDirectory()))
    return `${path} is not a ${isDirectory ? 'directory' : 'file'}`;
  const mode = found.mode & 0o777;
  if ((mode & (groups ? 0o022 : 0o002)) !== 0) {
    return `${path} can be changed by others (mode ${octal(found.mode)}): run \`chmod go-w ${path}\``;
  }
  const owner = foreignOwner(found, owners);
  return owner === undefined ? undefined : `${path} belongs to user ${owner}, who can change it`;
}

/**
 * Whoever can change a directory on the way to a file can put another file in its place. Every directory from the root
 * down and every link of the way has to belong to root or to this process, and no directory may be writable by its group
 * or by all; by all, where its sticky bit keeps everybody to what is his own, as in /tmp.
 *
 * @returns what was found first, and of which directory or link
 */
export function findUnsafeWay(
  path: string,
  owners?: Owners,
): { readonly message: string; readonly about: string } | undefined {
  const { root, steps, end } = pathWaySync(path);
  const onTheWay: readonly (readonly [string, Stats])[] = [
    ['/', root],
    ...steps.flatMap(({ directory, name, stats }) =>
      stats === undefined ? [] : [[join(directory, name), stats] as const],
    ),
  ];
  for (const [about, stats] of onTheWay) {
    // What it ends at is judged as what it is, not as part of the way.
    if (about === end && !stats.isSymbolicLink()) continue;
    const mode = stats.mode & 0o7777;
    const isShared = stats.isDirectory() && (mode & 0o022) !== 0 && (mode & 0o1000) === 0;
    if (isShared && !(owners === 'anybody' && (mode & 0o002) === 0)) {
      const message = `${about} can be changed by others (mode ${octal(mode)}), and with it what ${path} is: run \`chmod go-w ${about}\``;
      return { about, message };
    }
    const owner = foreignOwner(stats, owners);
    if (owner !== undefined)
      return {
        about,
        message: `${about} belongs to user ${owner}, who can put something else in the place of ${path}`,
      };
  }
  return undefined;
}

export function findDevelopmentMarker(path: string): FileFinding {
  const marker = join(dirname(path), DEVELOPMENT_MARKER);
  // One that cannot be looked at throws: it is not one that is missing.
  return status(marker) !== undefined
    ? `${path} was made for development (${marker} says so) and is refused in production`
    : undefined;
}

/** Roots whose name says that they are for development, in case the marker was left behind. */
export function findDevelopmentRoot(path: string): FileFinding {
  const text = readFileSync(path, 'latin1');
  // Whether a SPIFFE bundle is well-formed is for its reader to say.
  const certificates = text.trimStart().startsWith('{')
    ? [...text.matchAll(/"x5c"\s*:\s*\[\s*"([^"]*)"/g)].map(([, der = '']) => Buffer.from(der, 'base64'))
    : text.match(/-----BEGIN CERTIFICATE-----[\s\S]+?-----END CERTIFICATE-----/g);
  if (certificates === null) return `${path} holds no PEM certificate`;
  for (const pem of certificates) {
    let subject: string;
    try {
      ({ subject } = new X509Certificate(pem));
    } catch (error) {
      return `${path} holds a certificate that cannot be read: ${error instanceof Error ? error.message : String(error)}`;
    }
    if (/\bdevelopment\b/i.test(subject)) {
      return `${path} holds a development root (${subject.replaceAll('\n', ', ')}), which is refused in production`;
    }
  }
  return undefined;
}

function status(path: string): Stats | undefined {
  return statSync(path, { throwIfNoEntry: false });
}

function octal(mode: number): string {
  return (mode & 0o7777).toString(8).padStart(4, '0');
}

function foreignOwner({ uid }: Stats, owners?: Owners): number | undefined {
  const own = process.getuid?.();
  if (own === undefined || uid === own || uid === 0 || owners === 'anybody') return undefined;
  return owners !== undefined && uid >= owners.from && uid <= owners.to ? undefined : uid;
}
