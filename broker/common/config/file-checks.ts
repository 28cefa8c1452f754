/**
 * What lastmile.yaml leads to, judged: is it there, who else can read or change it, and is it made for development? When
 * the broker starts, and again for whatever is read while it serves.
 */

import { X509Certificate } from 'node:crypto';
import { type Stats, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { TokenConfig } from '../../../hsm-adapters/adapter.ts';
import type { YamlPath } from '../../../policy/source/source.ts';
import { pathWaySync } from '../fs/path-way.ts';
import { InputFileError } from '../text/decode.ts';
import { pemCertificates, unusedSuffix } from '../text/pem.ts';
import { readTextSync } from '../text/read-file.ts';
import type { Place, PlaceKind } from './paths.ts';

/** Stands beside everything that `lastmile init` makes for development. */
export const DEVELOPMENT_MARKER = 'DEVELOPMENT';

export type FileFinding = string | undefined;

/** Where findings go. */
export interface Findings {
  /** Nothing for `undefined`. */
  add(path: YamlPath, message: FileFinding, expected?: string): void;
}

/** What is asked of the places of one kind. */
interface Care {
  /** Nobody else may read it; otherwise nobody else may change it. */
  readonly isSecret?: true;
  /** The broker does not start without it. Others are the trouble of whoever reads them. */
  readonly isNeeded?: true;
  /** Refused in production where it stands beside the marker of `lastmile init`. */
  readonly isMarked?: true;
  /** Looked at in development, too: who else may touch the file itself, not the directories above it. */
  readonly isAlways?: true;
  /** A directory, or what may be one. */
  readonly isDirectory?: true;
  /** A token's worker may own it, and what leads to it: it can do with that token what it likes in any case. */
  readonly mayBeWorkers?: true;
}

/** Whoever can change what stands here decides what the broker does, or is told what only it may know. */
const CARE: Readonly<Record<PlaceKind, Care>> = {
  configuration: { isAlways: true },
  policy: { isNeeded: true, isMarked: true, isAlways: true },
  'trust-bundle': { isNeeded: true, isMarked: true, isAlways: true },
  certificate: { isNeeded: true, isMarked: true, isAlways: true },
  'private-key': { isSecret: true, isNeeded: true, isMarked: true, isAlways: true },
  'witness-policy': { isNeeded: true, isAlways: true },
  roots: { isNeeded: true, isAlways: true },
  jwks: { isNeeded: true, isMarked: true, isAlways: true },
  pin: { isSecret: true, isMarked: true, isAlways: true },
  'pin-credential': { isSecret: true },
  'webhook-secret': { isSecret: true, isNeeded: true, isAlways: true },
  'webhook-credential': { isSecret: true, isNeeded: true, isAlways: true },
  password: { isSecret: true, isNeeded: true, isAlways: true },
  'password-credential': { isSecret: true, isNeeded: true, isAlways: true },
  'pin-command': {},
  hook: { isNeeded: true, isAlways: true },
  module: {},
  'module-variable': { isDirectory: true, mayBeWorkers: true },
  'token-directory': { isDirectory: true, mayBeWorkers: true },
  'token-log': {},
  'state-directory': { isDirectory: true },
  'log-directory': { isDirectory: true },
  // Nothing that is read back, and written so that its directory's owner gains nothing: see telemetry/metrics.ts.
  metrics: { isDirectory: true },
  'sink-file': {},
};

/** What of the configuration decides how strict it is. */
export interface Judging {
  readonly profile: 'development' | 'production';
  readonly isolation: { readonly uidBase: number };
}

/** Adds what is wrong with each of them, where it stands in lastmile.yaml. */
export function lookAtPlaces(places: readonly Place[], config: Judging, findings: Findings): void {
  // A directory that others can change is told of once, not once for each of what is below it.
  const causes = new Set<string>();
  for (const place of places) {
    for (const finding of findingsAt(place, config)) {
      if (causes.has(finding.about ?? '')) continue;
      if (finding.about !== undefined) causes.add(finding.about);
      findings.add(place.yaml, finding.message);
    }
  }
}

/** Why what stands there now is not to be used; undefined when nothing is wrong. */
export function objectionTo(place: Place, config: Judging): FileFinding {
  return findingsAt(place, config)[0]?.message;
}

interface PlaceFinding {
  readonly message: string;
  /** The directory that is the cause: the place itself, or one above. */
  readonly about?: string;
}

function findingsAt(place: Place, config: Judging): readonly PlaceFinding[] {
  const { kind, path } = place;
  const { isNeeded, isAlways, isMarked, isDirectory } = CARE[kind];
  const production = config.profile === 'production';
  const missing = isNeeded === true ? findMissing(path) : undefined;
  const problems: (string | PlaceFinding | undefined)[] = [missing];
  if (missing === undefined && (isAlways === true || production)) {
    const message = findTouchable(place, production, ownersOf(kind, config));
    problems.push(message === undefined || isDirectory !== true ? message : { message, about: path });
  }
  if (production) {
    if (isMarked === true) problems.push(findDevelopmentMarker(path));
    if (kind === 'trust-bundle' && missing === undefined) problems.push(findDevelopmentRoot(path));
    problems.push(findUnsafeWay(path, ownersOf(kind, config)));
  }
  return problems.flatMap((finding) => {
    if (finding === undefined) return [];
    return [typeof finding === 'string' ? { message: finding } : finding];
  });
}

function findTouchable({ kind, path }: Place, production: boolean, owners: Owners): FileFinding {
  const { isSecret, isDirectory } = CARE[kind];
  if (isSecret === true) return findExposed(path);
  // The directory in which the metrics are is on the way; the file is replaced and never read. A sink's is the courier's.
  if (kind === 'metrics' || kind === 'sink-file') return undefined;
  // A hook is run by the courier, whoever its group is.
  return findChangeable(path, production || kind === 'hook', { isDirectory: isDirectory === true, owners });
}

/** Users that may own a place beside root and the broker's own. */
function ownersOf(kind: PlaceKind, { isolation }: Judging): Owners {
  if (kind === 'metrics' || kind === 'sink-file') return 'anybody';
  if (CARE[kind].mayBeWorkers !== true) return undefined;
  // As process-users.ts deals them out: ten for other roles, then the workers.
  return { from: isolation.uidBase + 10, to: isolation.uidBase + 1009 };
}

function findMissing(path: string): FileFinding {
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
function findExposed(path: string): FileFinding {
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
type Owners = { readonly from: number; readonly to: number } | 'anybody' | undefined;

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
  let text: string;
  try {
    text = readTextSync(path);
  } catch (error) {
    if (error instanceof InputFileError) return error.message;
    throw error;
  }
  const isJson = text.trimStart().startsWith('{');
  const { blocks, unused } = pemCertificates([text]);
  const forServers = pemCertificates([text], 'serverAuth').blocks;
  // Whether a SPIFFE bundle is well-formed is for its reader to say.
  const certificates = isJson
    ? [...text.matchAll(/"x5c"\s*:\s*\[\s*"([^"]*)"/g)].map(([, der = '']) => Buffer.from(der, 'base64'))
    : [...new Set([...blocks, ...forServers])];
  if (!isJson && certificates.length === 0) return `${path} holds no PEM certificate${unusedSuffix(unused)}`;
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
