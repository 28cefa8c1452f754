/** Checks lastmile.yaml's files for existence, ownership, mode and development material, at startup and reload. */

import { X509Certificate } from 'node:crypto';
import { existsSync, type Stats, statSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import type { PinReference, TokenConfig } from '../../../hsm-adapters/adapter.ts';
import type { YamlPath } from '../../../policy/source/source.ts';
import { shellPath } from '../../base/command-hint.ts';
import { InputFileError } from '../../base/decode.ts';
import { messageOf } from '../../base/unknown.ts';
import { deniedMessage, problemOf } from '../fs/file-content.ts';
import { resolvePathStepsSync } from '../fs/path-resolution.ts';
import type { Owner } from '../fs/replace-file.ts';
import { pemCertificates, unusedSuffix } from '../text/pem.ts';
import { isDenied, readPemFileSync } from '../text/read-file.ts';
import {
  isDocument,
  isMisplacedSecret,
  looksLikeCredential,
  looksLikeName,
  NAMES_NO_FILE,
  NOT_SHOWN,
} from '../text/secret-path.ts';
import { type ConfiguredPath, type ConfiguredPathKind, credentialFile } from './paths.ts';

/** Name of the marker file that `lastmile init` writes next to development material. */
export const DEVELOPMENT_MARKER = 'DEVELOPMENT';

export type FileFinding = string | undefined;

export interface Findings {
  /** Ignores an undefined `message`. */
  add(path: YamlPath, message: FileFinding, expected?: string): void;
}

interface PathRequirements {
  /** Other users must not be able to read it. Without this flag they only must not be able to change it. */
  readonly isSecret?: true;
  /** The broker refuses to start without it. Other missing files are reported by the component that reads them. */
  readonly isNeeded?: true;
  /** Rejected in production if `DEVELOPMENT_MARKER` is in the same directory. */
  readonly isMarked?: true;
  /** Its own permissions are checked in development too. Its parent directories are checked only in production. */
  readonly isAlways?: true;
  readonly isDirectory?: true;
  /** A token worker may own it and its parent directories, because it already controls that token. */
  readonly mayBeWorkers?: true;
  /** The broker's user need not be able to read it: it is an output or a directory, or a token's own concern. */
  readonly mayBeUnreadable?: true;
}

/** Access to these paths would let another user control the broker or learn its secrets. */
const REQUIREMENTS: Readonly<Record<ConfiguredPathKind, PathRequirements>> = {
  configuration: { isAlways: true },
  policy: { isNeeded: true, isMarked: true, isAlways: true },
  origin: { isNeeded: true, isAlways: true },
  'trust-bundle': { isNeeded: true, isMarked: true, isAlways: true },
  certificate: { isNeeded: true, isMarked: true, isAlways: true },
  'private-key': { isSecret: true, isNeeded: true, isMarked: true, isAlways: true },
  'witness-policy': { isNeeded: true, isAlways: true },
  roots: { isNeeded: true, isAlways: true },
  'public-keys': { isNeeded: true, isAlways: true },
  'sigstore-root': { isNeeded: true, isAlways: true },
  'ek-list': { isNeeded: true, isAlways: true },
  collateral: { isNeeded: true, isAlways: true },
  jwks: { isNeeded: true, isMarked: true, isAlways: true },
  pin: { isSecret: true, isMarked: true, isAlways: true },
  // It may be missing, because `restore` loads the configuration before it puts the file back.
  'sealed-pin': { isAlways: true },
  'pin-credential': { isSecret: true },
  'webhook-secret': { isSecret: true, isNeeded: true, isAlways: true },
  'webhook-credential': { isSecret: true, isNeeded: true, isAlways: true },
  password: { isSecret: true, isNeeded: true, isAlways: true },
  'password-credential': { isSecret: true, isNeeded: true, isAlways: true },
  'pin-command': { mayBeUnreadable: true },
  hook: { isNeeded: true, isAlways: true },
  module: { mayBeUnreadable: true },
  'module-variable': { mayBeUnreadable: true, isDirectory: true, mayBeWorkers: true },
  'token-directory': { mayBeUnreadable: true, isDirectory: true, mayBeWorkers: true },
  'token-log': { mayBeUnreadable: true },
  'state-directory': { mayBeUnreadable: true, isDirectory: true },
  'log-directory': { mayBeUnreadable: true, isDirectory: true },
  // Never read back, and written so that the directory's owner cannot exploit the write: see telemetry/metrics-file.ts.
  metrics: { mayBeUnreadable: true, isDirectory: true },
  'sink-file': { mayBeUnreadable: true },
};

export interface FileCheckSettings {
  /** The path of lastmile.yaml. */
  readonly file?: string;
  readonly profile: 'development' | 'production';
  readonly isolation: { readonly uidBase: number; readonly mode?: string; readonly user?: Owner };
}

/**
 * Finds a secret that was written in place of its path. Messages and the audit log quote the paths of an accepted
 * configuration, so this check comes before all others. A missing PIN affects only its token, so it passes, and
 * `PinReference.mayBeSecret` keeps its name out of messages.
 * @param mayBeAbsent true if the file need not be here now, so that a plain word passes as its name
 */
export function findMisplacedSecret(
  kind: ConfiguredPathKind,
  value: string,
  directory: string,
  mayBeAbsent: boolean,
): FileFinding {
  if (kind === 'pin-credential') return undefined;
  if (kind === 'pin' && canLookUp(resolve(directory, value))) return undefined;
  if (kind.endsWith('-credential')) return mayBeAbsent ? undefined : findSecretAsCredential(value, directory);
  if (!isMisplacedSecret(directory, value)) return undefined;
  if (isDocument(value)) return NAMES_NO_FILE;
  if (REQUIREMENTS[kind].isSecret !== true) return undefined;
  return mayBeAbsent && looksLikeName(value) ? undefined : NAMES_NO_FILE;
}

/** False for a name that is too long, for example. The system's error would quote it. */
function canLookUp(path: string): boolean {
  try {
    status(path);
    return true;
  } catch {
    return false;
  }
}

/** A credential is absent outside its unit, so any plain name passes. */
function findSecretAsCredential(name: string, directory: string): FileFinding {
  if (looksLikeCredential(name)) return undefined;
  if ([credentialFile(name), join(directory, 'credentials', name)].some(existsSync)) return undefined;
  return 'names no systemd credential, and is not shown because it may be a secret';
}

/** Checks each path, and reports its problems at its position in lastmile.yaml. */
export function checkConfiguredPaths(
  places: readonly ConfiguredPath[],
  config: FileCheckSettings,
  findings: Findings,
): void {
  // Report an unsafe directory once, not once for each file below it.
  const causes = new Set<string>();
  for (const place of places) {
    for (const finding of findingsAt(place, config)) {
      if (causes.has(finding.about ?? '')) continue;
      if (finding.about !== undefined) causes.add(finding.about);
      findings.add(place.yaml, finding.message);
    }
  }
}

/** Returns the reason why the file at this path must not be used, or undefined if it passes. */
export function configuredPathProblem(place: ConfiguredPath, config: FileCheckSettings): FileFinding {
  return findingsAt(place, config)[0]?.message ?? findUnreadable(place, config);
}

export function mustBeReadable({ kind }: ConfiguredPath): boolean {
  return REQUIREMENTS[kind].mayBeUnreadable !== true;
}

/** Checks this process's access without opening the file, which may be a PIN. A missing file passes. */
export function findUnreadable(place: ConfiguredPath, { file }: FileCheckSettings): FileFinding {
  if (!mustBeReadable(place)) return undefined;
  if (!existsSync(place.path)) return undefined;
  return isDenied(place.path) ? deniedMessage(place.path, file) : undefined;
}

interface PathFinding {
  readonly message: string;
  /** The offending directory: the path itself or one of its ancestors. */
  readonly about?: string;
}

/** A path that this user cannot examine is a finding too. */
function findingsAt(place: ConfiguredPath, config: FileCheckSettings): readonly PathFinding[] {
  try {
    return examine(place, config);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).syscall === undefined) throw error;
    return [withoutMissingPin(place, { message: problemOf(place.path, error, config.file) })];
  }
}

function examine(place: ConfiguredPath, config: FileCheckSettings): readonly PathFinding[] {
  const { kind, path } = place;
  const { isNeeded, isAlways, isMarked, isDirectory } = REQUIREMENTS[kind];
  // systemd hides a unit's credentials from other units, such as the backup's.
  if (kind === 'pin-credential' && !canLookUp(path)) return [];
  const production = config.profile === 'production';
  const missing = isNeeded === true ? findMissing(path) : undefined;
  const problems: (string | PathFinding | undefined)[] = [missing];
  if (missing === undefined && (isAlways === true || production)) {
    const message = findUnsafePermissions(place, config);
    problems.push(message === undefined || isDirectory !== true ? message : { message, about: path });
  }
  if (production) {
    if (isMarked === true) problems.push(findDevelopmentMarker(path));
    if (kind === 'trust-bundle' && missing === undefined) problems.push(findDevelopmentRoot(path));
    problems.push(findUnsafeAncestor(path, ownersOf(kind, config)));
  }
  return problems.flatMap((finding) => {
    if (finding === undefined) return [];
    return [withoutMissingPin(place, typeof finding === 'string' ? { message: finding } : finding)];
  });
}

/** The name of a missing PIN file may be the PIN. */
function withoutMissingPin({ kind, path }: ConfiguredPath, finding: PathFinding): PathFinding {
  if (kind !== 'pin' && kind !== 'pin-credential') return finding;
  if (existsSync(path)) return finding;
  return { ...finding, message: finding.message.replace(path, 'the PIN file') };
}

function findUnsafePermissions({ kind, path }: ConfiguredPath, config: FileCheckSettings): FileFinding {
  const production = config.profile === 'production';
  const owners = ownersOf(kind, config);
  const { isSecret, isDirectory } = REQUIREMENTS[kind];
  if (isSecret === true) return findExposedSecret(path, owners, secretReadersOf(config));
  // The metrics file is never read, so only its directories matter. A sink file belongs to the egress process.
  if (kind === 'metrics' || kind === 'sink-file') return undefined;
  // The egress process executes hooks, so a hook must not be group-writable even in development.
  return findWritableByOthers(path, production || kind === 'hook', {
    isDirectory: isDirectory === true,
    owners,
  });
}

/** Returns the users that may own the path, besides root and this process's user. */
export function ownersOf(kind: ConfiguredPathKind, { isolation }: FileCheckSettings): Owners {
  if (kind === 'metrics' || kind === 'sink-file') return 'anybody';
  // The configuration names the other owners, so it must not vouch for its own.
  if (kind === 'configuration') return undefined;
  if (isolation.user !== undefined) return { from: isolation.user.uid, to: isolation.user.uid };
  if (REQUIREMENTS[kind].mayBeWorkers !== true) return undefined;
  // Matches the allocation in process-users.ts: ten user ids for other roles, then the workers.
  return { from: isolation.uidBase + 10, to: isolation.uidBase + 1009 };
}

/**
 * Returns the groups that may read a secret. Platforms pass secrets to an unprivileged user with mode 0440: Kubernetes
 * through the pod's `fsGroup`, and systemd through an ACL on a file of root's group.
 */
function secretReadersOf({ isolation }: FileCheckSettings): readonly number[] {
  if (isolation.mode !== 'shared') return [];
  if (isolation.user !== undefined) return [0, isolation.user.gid];
  return [0, ...(process.getgroups?.() ?? [])];
}

function findMissing(path: string, shown = path): FileFinding {
  let found: Stats | undefined;
  try {
    found = status(path);
  } catch (error) {
    return problemOf(shown, error);
  }
  if (found === undefined) return `there is no file ${shown}`;
  return found.isFile() ? undefined : `${path} is not a file`;
}

function findMissingPin(pin: PinReference): FileFinding {
  if (pin.kind === 'credential' || pin.kind === 'none') return undefined;
  if (pin.kind === 'command') return findMissing(pin.argv[0]!);
  if (pin.sealed !== undefined) return findMissing(pin.sealed);
  return findMissing(pin.path, pin.mayBeSecret ? `for \`pin\`: ${NOT_SHOWN}` : pin.path);
}

/** If any are missing, startup continues with the other tokens, but a reload is rejected. */
export function missingFilesOf({ name, module, pin, directory }: TokenConfig): readonly string[] {
  return [
    findMissing(module),
    findMissingPin(pin),
    existsSync(directory) ? undefined : `there is no directory ${directory}`,
  ].flatMap((finding) => (finding === undefined ? [] : [`tokens[${name}]: ${finding}`]));
}

/** Checks that a secret is owned by the broker's user or root, and is inaccessible to others. A missing file passes. */
function findExposedSecret(path: string, owners: Owners, readers: readonly number[]): FileFinding {
  const found = status(path);
  if (found === undefined) return undefined;
  if (!found.isFile()) return `${path} is not a file`;
  const mode = found.mode & 0o777;
  const forbidden = readers.includes(found.gid) ? 0o037 : 0o077;
  if ((mode & forbidden) !== 0) {
    return `${path} can be read or changed by others (mode ${octal(mode)}): run \`chmod 600 ${shellPath(path)}\``;
  }
  const owner = foreignOwner(found, owners);
  return owner === undefined ? undefined : `${path} belongs to user ${owner}, who can read it`;
}

/** User ids that are acceptable as owners, besides root and this process's user. */
type Owners = { readonly from: number; readonly to: number } | 'anybody' | undefined;

/** Checks that other users, and with `groups` the file's group, cannot change the file. A missing file passes. */
export function findWritableByOthers(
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
    return `${path} can be changed by others (mode ${octal(found.mode)}): run \`chmod go-w ${shellPath(path)}\``;
  }
  const owner = foreignOwner(found, owners);
  return owner === undefined ? undefined : `${path} belongs to user ${owner}, who can change it`;
}

/**
 * Checks the directories and links that `path` resolves through, because write access to any allows replacing the file.
 * Each must be owned by root, this process's user or one of `owners`. A directory may be group- or world-writable only
 * with the sticky bit, like /tmp. Returns the first problem.
 */
export function findUnsafeAncestor(
  path: string,
  owners?: Owners,
): { readonly message: string; readonly about: string } | undefined {
  const { root, steps, end } = resolvePathStepsSync(path);
  const components: readonly (readonly [string, Stats])[] = [
    ['/', root],
    ...steps.flatMap(({ directory, name, stats }) =>
      stats === undefined ? [] : [[join(directory, name), stats] as const],
    ),
  ];
  for (const [about, stats] of components) {
    // The target itself has its own checks.
    if (about === end && !stats.isSymbolicLink()) continue;
    const mode = stats.mode & 0o7777;
    const isShared = stats.isDirectory() && (mode & 0o022) !== 0 && (mode & 0o1000) === 0;
    if (isShared && !(owners === 'anybody' && (mode & 0o002) === 0)) {
      const message = `${about} can be changed by others (mode ${octal(mode)}), which lets them replace ${path}: run \`chmod go-w ${shellPath(about)}\``;
      return { about, message };
    }
    const owner = foreignOwner(stats, owners);
    if (owner !== undefined)
      return {
        about,
        message: `${about} belongs to user ${owner}, who can replace ${path}`,
      };
  }
  return undefined;
}

export function findDevelopmentMarker(path: string): FileFinding {
  const marker = join(dirname(path), DEVELOPMENT_MARKER);
  // Throws if the marker cannot be examined, so that an error is not mistaken for a missing marker.
  return status(marker) !== undefined
    ? `${path} was made for development (${marker} says so) and is refused in production`
    : undefined;
}

/** Detects development roots by their subject name, in case a bundle was copied without the marker. */
export function findDevelopmentRoot(path: string): FileFinding {
  let text: string;
  try {
    text = readPemFileSync(path);
  } catch (error) {
    if (error instanceof InputFileError) return error.message;
    throw error;
  }
  const isJson = text.trimStart().startsWith('{');
  const { blocks, unused } = pemCertificates([text]);
  const forServers = pemCertificates([text], 'serverAuth').blocks;
  // The SPIFFE bundle parser checks the syntax later.
  const certificates = isJson
    ? [...text.matchAll(/"x5c"\s*:\s*\[\s*"([^"]*)"/g)].map(([, der = '']) => Buffer.from(der, 'base64'))
    : [...new Set([...blocks, ...forServers])];
  if (!isJson && certificates.length === 0) return `${path} holds no PEM certificate${unusedSuffix(unused)}`;
  for (const pem of certificates) {
    let subject: string;
    try {
      ({ subject } = new X509Certificate(pem));
    } catch (error) {
      return `${path} holds a certificate that cannot be read: ${messageOf(error)}`;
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
