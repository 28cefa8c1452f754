/** Stores the user of each token's worker in a file beside state.db, which commands can read while a broker runs. */

import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { z } from 'zod';
import type { TokenConfig } from '../../../hsm-adapters/adapter.ts';
import { isFileMissing, replaceFile } from '../../common/fs/replace-file.ts';
import { readBytes } from '../../common/text/read-file.ts';

export const WORKER_USERS_FILE = 'worker-users.json';
export const MAX_WORKER_NUMBER = 999;
/** Beyond this many removed tokens, the oldest one's user becomes free, so that the range never runs out. */
const MAX_REMOVED = 500;
const MAX_FILE_BYTES = 1 << 20;

const recordedUser = z.object({
  name: z.string(),
  device: z.string(),
  /** Counts from the first worker's user id, so that it follows `isolation.uid_base`. */
  number: z.int().min(0).max(MAX_WORKER_NUMBER),
});
type RecordedUser = z.infer<typeof recordedUser>;

/** Returns a digest of the settings that select a device, by which a renamed token is recognised before its worker starts. */
export function deviceOf({ module, label, serial, identity, directory, environment }: TokenConfig): string {
  const settings = [module, label, serial, identity, directory, Object.entries(environment).sort()];
  return createHash('sha256').update(JSON.stringify(settings)).digest('hex');
}

/** Lists the configured tokens, then the removed ones, newest first. @throws Error if the file is unusable */
export async function readRecordedUsers(state: string): Promise<readonly RecordedUser[]> {
  const file = join(state, WORKER_USERS_FILE);
  try {
    return z.array(recordedUser).parse(JSON.parse((await readBytes(file, MAX_FILE_BYTES)).toString()));
  } catch (cause) {
    if (isFileMissing(cause)) return [];
    // A guess could give one token's module the files of another.
    throw new Error(
      `${file} is damaged or unreadable: copy it from a backup, or remove it to assign the token workers' users again`,
      { cause },
    );
  }
}

/** Durable on return. Keeps the entries of removed tokens, whose files may remain. */
export async function recordUsers(state: string, current: readonly RecordedUser[]): Promise<void> {
  const before = await readRecordedUsers(state);
  const removed = before.filter(({ number }) => !current.some((one) => one.number === number));
  const all = [...current, ...removed.slice(0, MAX_REMOVED)];
  if (isDeepStrictEqual(all, before)) return;
  await replaceFile(join(state, WORKER_USERS_FILE), `${JSON.stringify(all, undefined, 2)}\n`);
}
