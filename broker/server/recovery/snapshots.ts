/** Creates single-file state snapshots for backups, marked so that no broker opens one as live state. */

import { createHash, randomBytes } from 'node:crypto';
import { open, readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { StateSnapshots } from '../../api/control/broker-service.ts';
import type { Sequencer } from '../../audit/sequencer.ts';
import { messageOf } from '../../base/unknown.ts';
import { isDiskFull } from '../../common/errors/disk-full.ts';
import { Failure } from '../../common/errors/failure.ts';
import { putApplicationId } from '../../common/fs/database-identity.ts';
import { patternOf, stateFileName, withoutSideSuffix } from '../../common/state-files/names.ts';
import { STATE_FILES } from '../../common/state-files/table.ts';
import { removeStateCopy, STATE_IDS, StateStore } from '../../state/sqlite/database.ts';
import { RequestRows } from '../../state/tables/request-rows.ts';

/** Snapshot names are unique, so a backup never copies a file that is being written. */
export const SNAPSHOT_FILE: RegExp = patternOf(STATE_FILES.backupSnapshot.name);

export async function writeSnapshot(store: StateStore, file: string): Promise<void> {
  const hasSecret = new RequestRows(store).secret() !== undefined;
  await store.copyTo(file);
  if (hasSecret) eraseRequestSecret(file);
  await putApplicationId(file, STATE_IDS.backup);
}

/** With the secret, a backup would confirm guesses at the plaintexts in entries with keyed digests. No restore needs it. */
function eraseRequestSecret(file: string): void {
  const copy = new StateStore(file, 'as it is');
  try {
    copy.applying(() => new RequestRows(copy).replaceSecret(null));
  } finally {
    copy.close();
  }
}

/** Returns the digest in hex. */
export async function sha256OfFile(file: string): Promise<string> {
  const hash = createHash('sha256');
  await using handle = await open(file);
  // A backup has thousands of small files, and collecting a large buffer for each would cost more than the hashes.
  const buffer = Buffer.allocUnsafe(Math.min((await handle.stat()).size + 1, 1 << 20));
  for (;;) {
    const { bytesRead } = await handle.read(buffer);
    if (bytesRead === 0) return hash.digest('hex');
    hash.update(buffer.subarray(0, bytesRead));
  }
}

/** Takes one snapshot at a time and keeps only the newest, so that uncollected snapshots cannot fill the disk. */
export function stateSnapshots(directory: string, store: StateStore, audit: Sequencer): StateSnapshots {
  let isTaking = false;
  return {
    async take() {
      if (isTaking) {
        throw new Failure('CONFLICT', 'another backup is copying the state: try again when it has finished', {
          because: 'change-in-progress',
        });
      }
      isTaking = true;
      const file = stateFileName('backupSnapshot', randomBytes(8).toString('hex'));
      const path = join(directory, file);
      try {
        // Also remove the SQLite side files of a snapshot that a crash interrupted.
        for (const name of await readdir(directory)) {
          if (SNAPSHOT_FILE.test(withoutSideSuffix(name))) await rm(join(directory, name), { force: true });
        }
        await writeSnapshot(store, path);
        return { file, sha256: await sha256OfFile(path) };
      } catch (cause) {
        await removeStateCopy(path);
        const why = isDiskFull(cause)
          ? 'its disk has no space for a second copy: free some'
          : messageOf(cause);
        throw new Failure('CONFLICT', `the state cannot be copied in ${directory}: ${why}`, {
          because: 'state-unwritable',
          cause,
        });
      } finally {
        isTaking = false;
      }
    },
    // Ignore failures: the log is published even without its key, and the backup shows how much is signed.
    publish: () => Promise.allSettled([audit.publish()]),
  };
}
