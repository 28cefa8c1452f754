/**
 * What lastmile.yaml leads to, judged: is it there, who else can read or change it, and is it made for development? When
 * the broker starts, and again for whatever is read while it serves.
 */

import {
  type FileFinding,
  type Findings,
  findChangeable,
  findDevelopmentMarker,
  findDevelopmentRoot,
  findExposed,
  findMissing,
  findUnsafeWay,
  type Owners,
} from './files.ts';
import type { Place, PlaceKind } from './places.ts';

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
