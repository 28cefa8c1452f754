/** Reads and verifies the log directory of a broker that will never run again. */

import { resolve } from 'node:path';
import { parseTreeHead } from '../../../audit/tlog/checkpoint.ts';
import { encodeBase64 } from '../../../audit/tlog/hash.ts';
import { treeRoot } from '../../../audit/tlog/proof.ts';
import { requireTile } from '../../../audit/tlog/published.ts';
import { nodesFromTiles, tileWidth } from '../../../audit/tlog/tile.ts';
import { verifyLog } from '../../../audit/tlog/verify/verify-log.ts';
import { unpublishedFiles } from '../../../audit/unpublished.ts';
import { FileStorage } from '../../../audit/write/file-storage.ts';
import { StorageError } from '../../../audit/write/storage.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { logFromDirectory, type ReadableEntries, toLogReadError } from '../../input/log-entries.ts';
import type { CliContext } from '../../shared/context.ts';

/** Marks a copy that came from a backup, whose broker may have written later entries. */
export const BACKUP_MARKER = 'backup';

/** Like `logFromDirectory`, but includes the entries that the broker acknowledged and had not published yet. */
export async function logWithUnpublished(
  context: CliContext,
  directory: string,
  origin: string,
): Promise<ReadableEntries> {
  const published = logFromDirectory(context, directory);
  try {
    const storage = new FileStorage(resolve(context.cwd, directory));
    const added = await unpublishedFiles(storage, { origin, treeSize: await published.treeSize() });
    const head = added.get('treehead');
    if (head === undefined) return published;
    return {
      ...published,
      read: async (path) => added.get(path) ?? (await published.read(path)),
      treeSize: async () => parseTreeHead(Buffer.from(head).toString()).treeSize,
    };
  } catch (cause) {
    if (cause instanceof StorageError) {
      throw new CliError(EXIT.usage, `cannot use ${cause.message}`, { cause });
    }
    throw toLogReadError(cause, published);
  }
}

/** Returns the base64 root hash of the first `size` entries, according to the tiles. */
export async function rootAt(files: ReadableEntries, size: number): Promise<string> {
  const treeSize = await files.treeSize();
  const nodes = nodesFromTiles((level, index) =>
    requireTile(files, { level, index, width: tileWidth(treeSize, level, index) }),
  );
  return encodeBase64(await treeRoot(size, nodes));
}

/** Implements `NamedLog.verifiedRootAt`. Verifies the copy at the first call. */
export function verifiedRoots(files: ReadableEntries): (size: number) => Promise<string | undefined> {
  let verifying: ReturnType<typeof verifyLog> | undefined;
  return async (size) => {
    verifying ??= verifyLog(files);
    return (await verifying).isSound ? await rootAt(files, size) : undefined;
  };
}

/** Reads the origin, which is the first line of the tree head or checkpoint. */
export function originIn(context: CliContext, directory: string): Promise<string | undefined> {
  return originOfFiles(logFromDirectory(context, directory));
}

export async function originOfFiles({ read }: Pick<ReadableEntries, 'read'>): Promise<string | undefined> {
  const head = (await read('treehead')) ?? (await read('checkpoint'));
  return head && Buffer.from(head).toString().split('\n', 1)[0];
}
