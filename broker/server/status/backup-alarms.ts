/** Warns if a production broker has no recent backup. */

import type { LogReader } from '../../audit/reader/log-reader.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import { formatSpan } from '../../common/format-span.ts';
import type { LastmileConfig } from '../config/config.ts';
import { lastBackupAt } from './last-backup.ts';

const MAX_AGE_MS = 2 * 86_400_000;
const GUIDE = 'docs/guides/backup-restore.md';

type Entries = Pick<LogReader, 'prunedBefore' | 'getEntry'>;

export async function backupAlarms(
  { profile, state }: Pick<LastmileConfig, 'profile' | 'state'>,
  log: Entries,
  now: number,
): Promise<Alarm[]> {
  if (profile !== 'production') return [];
  const backedUpAt = await lastBackupAt(state);
  if (isRecent(backedUpAt, now)) return [];
  if (await isNewBroker(log, now)) return [];
  return [
    alarm('backup-old', {
      summary: describeBackup(backedUpAt, now),
      remedy: [
        { page: `${GUIDE}#create-a-backup`, note: 'create a backup' },
        { page: `${GUIDE}#back-up-every-night`, note: 'enable or repair the nightly job' },
      ],
    }),
  ];
}

/** A time far in the future comes from a wrong clock, and must not silence the alarm until then. */
function isRecent(time: number, now: number): boolean {
  return Math.abs(now - time) <= MAX_AGE_MS;
}

/** A broker is as old as its audit log, which restarts and upgrades keep. Retention prunes no entry that is recent. */
async function isNewBroker(log: Entries, now: number): Promise<boolean> {
  if (log.prunedBefore > 0) return false;
  const first = await log.getEntry(0);
  if (first === undefined) return true;
  const { time } = JSON.parse(new TextDecoder().decode(first)) as { readonly time: string };
  return isRecent(Date.parse(time), now);
}

function describeBackup(backedUpAt: number, now: number): string {
  if (backedUpAt === 0) return 'this broker has no backup on record';
  if (backedUpAt > now) {
    return `the last backup is dated ${formatSpan(backedUpAt - now)} in the future, so its age is unknown`;
  }
  return `the last backup is ${formatSpan(now - backedUpAt)} old`;
}
