/** Warns about a disk that is low on space or inodes, which affects callers and checkpoints long before an audit write fails. */

import type { StatsFs } from 'node:fs';
import { stat, statfs } from 'node:fs/promises';
import { dirname } from 'node:path';
import { DEFAULT_LIMITS } from '../../audit/options.ts';
import { messageOf } from '../../base/unknown.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import { SUSPECTS } from '../../common/alarms/causes.ts';

const MIB = 1024 * 1024;
/** Four times the reserve, below which the broker stops auditing denials. LastmileDiskFilling has this number too. */
const ALMOST_FULL_BYTES = 256 * MIB;
/** The log creates about two files for 256 entries, so these last about as long as `ALMOST_FULL_BYTES`. */
const ALMOST_FULL_INODES = 1_024;
/** A failed write removes its temporary files, so a full disk can show a few free inodes. */
const FULL_INODES = 64;
const RUNBOOK = 'docs/runbooks/disk-full.md';

const CONSEQUENCES = {
  log: 'refusals are answered AUDIT_UNAVAILABLE, and key use stops when it is full',
  state: 'approvals and new keys fail when it is full, and restrictions are not stored',
} as const;

type Disk = keyof typeof CONSEQUENCES;

type Usage = Pick<StatsFs, 'bavail' | 'bsize' | 'files' | 'ffree'>;
type Measure = (directory: string) => Promise<Usage>;

/** Space or inodes that are running out. The amounts include their unit. */
interface Lack {
  readonly free: string;
  readonly goal: string;
  readonly action: string;
  readonly isFull: boolean;
  readonly consequences: Readonly<Record<Disk, string>>;
}

export async function diskSpaceAlarms(
  directories: Readonly<Record<Disk, string>>,
  measure: Measure = statfs,
): Promise<Alarm[]> {
  return [
    ...(await alarmsOf('log', directories.log, measure)),
    ...(await alarmsOf('state', directories.state, measure)),
  ];
}

/** Returns undefined if the file's directory is on another file system, or cannot be examined. */
export async function diskHolding(
  file: string,
  directories: Readonly<Record<Disk, string>>,
): Promise<Disk | undefined> {
  const device = await deviceOf(dirname(file));
  if (device === undefined) return undefined;
  if (device === (await deviceOf(directories.log))) return 'log';
  if (device === (await deviceOf(directories.state))) return 'state';
  return undefined;
}

async function deviceOf(directory: string): Promise<number | undefined> {
  const stats = await stat(directory).catch(() => undefined);
  return stats?.dev;
}

async function alarmsOf(what: Disk, directory: string, measure: Measure): Promise<Alarm[]> {
  const disk = `the disk of the ${what}, ${directory},`;
  const about = [directory];
  let usage: Usage;
  try {
    usage = await measure(directory);
  } catch (error) {
    const summary = `${disk} cannot be measured: ${messageOf(error)}`;
    const setting = what === 'log' ? 'audit.directory' : 'state';
    return [
      alarm('disk-unmeasurable', {
        about,
        summary,
        remedy: [{ setting, note: 'mount or repair the volume that this names' }],
      }),
    ];
  }
  const lacks = [lackOfSpace(usage), lackOfInodes(usage)].filter((lack) => lack !== undefined);
  const [first, ...rest] = lacks.map(
    ({ action, goal }) => ({ page: RUNBOOK, note: `${action}, until ${goal} are free` }) as const,
  );
  if (first === undefined) return [];
  const remedy = [first, ...rest] as const;
  const left = `${disk} has ${lacks.map(({ free }) => free).join(' and ')} free`;
  const full = lacks.find(({ isFull }) => isFull);
  if (full === undefined) return [alarm('disk-almost-full', { about, summary: left, remedy })];
  const summary = `${left}: ${full.consequences[what]}`;
  return [
    alarm('disk-almost-full', {
      about,
      place: SUSPECTS.fullDisk(what).name,
      summary,
      remedy,
    }),
  ];
}

function lackOfSpace({ bavail, bsize }: Usage): Lack | undefined {
  const free = bavail * bsize;
  if (free >= ALMOST_FULL_BYTES) return undefined;
  return {
    free: `${Math.floor(free / MIB)} MiB`,
    goal: `${ALMOST_FULL_BYTES / MIB} MiB`,
    action: 'free some space',
    isFull: free < DEFAULT_LIMITS.reservedBytes,
    consequences: CONSEQUENCES,
  };
}

function lackOfInodes({ files, ffree }: Usage): Lack | undefined {
  // A file system without a fixed number, such as btrfs, reports a total of 0. Some report -1 for either number.
  if (files <= 0 || ffree < 0 || ffree >= ALMOST_FULL_INODES) return undefined;
  return {
    free: ffree === 1 ? '1 inode' : `${ffree} inodes`,
    goal: `${ALMOST_FULL_INODES} inodes`,
    action: 'delete unrelated files or add inodes',
    isFull: ffree < FULL_INODES,
    consequences: { ...CONSEQUENCES, log: 'key use stops when no file can be created' },
  };
}
