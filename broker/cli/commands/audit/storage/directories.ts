/** Opens an audit log's directory and archive for commands that work directly on the files. */

import { resolve } from 'node:path';
import { AuditError } from '../../../../audit/entry/entry.ts';
import { Archive } from '../../../../audit/retention/archive.ts';
import { TlogError } from '../../../../audit/tlog/hash.ts';
import { MissingError } from '../../../../audit/tlog/published.ts';
import { lockDirectory } from '../../../../audit/write/directory-lock.ts';
import { FileStorage } from '../../../../audit/write/file-storage.ts';
import { readIfPresent, type Storage, StorageError } from '../../../../audit/write/storage.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import {
  configuredArchives,
  type FoundArchive,
  findArchive,
} from '../../../investigation/query/archive-location.ts';
import { originIn } from '../../../investigation/query/log-copy.ts';
import type { CliContext } from '../../../shared/context.ts';

export interface DirectoryFlags {
  readonly directory: string;
  readonly archive?: string | undefined;
  readonly json?: boolean;
}

/** Returns the directory of `--archive`, or else the configured archive of the log in `--directory`. */
export async function selectedArchive(context: CliContext, flags: DirectoryFlags): Promise<FoundArchive> {
  if (flags.archive !== undefined) return { directory: flags.archive, problems: [] };
  const configured = configuredArchives(context, {});
  if (configured.length === 0) return { directory: undefined, problems: [] };
  // `withLogDirectory` reports a directory that has no readable log.
  const origin = await originIn(context, flags.directory).catch(() => undefined);
  return await findArchive(configured, origin ?? '');
}

/** `write` access locks the directory, so that no broker can run on it meanwhile. */
export async function withLogDirectory<T>(
  context: CliContext,
  flags: DirectoryFlags,
  access: 'read' | 'write',
  work: (storage: Storage, archive: Archive | undefined) => Promise<T>,
): Promise<T> {
  const directory = resolve(context.cwd, flags.directory);
  const storage = new FileStorage(directory);
  const archive =
    flags.archive === undefined
      ? undefined
      : new Archive(new FileStorage(resolve(context.cwd, flags.archive)));
  try {
    const head = (await readIfPresent(storage, 'treehead')) ?? (await readIfPresent(storage, 'checkpoint'));
    if (head === undefined)
      throw new CliError(
        EXIT.usage,
        `${flags.directory} is not the directory of a log: it has neither treehead nor checkpoint`,
      );
    if (archive !== undefined && (await archive.origin()) !== Buffer.from(head).toString().split('\n')[0])
      throw new CliError(EXIT.usage, `${flags.archive} is not the archive of this log`);
    using _lock = access === 'write' ? lockDirectory(directory) : undefined;
    return await work(storage, archive);
  } catch (cause) {
    if (cause instanceof AuditError)
      throw new CliError(EXIT.usage, cause.message, { advice: 'stop the broker, or work on a copy', cause });
    if (cause instanceof StorageError)
      throw new CliError(EXIT.usage, `cannot use ${cause.message}`, { cause });
    if (!(cause instanceof TlogError)) throw cause;
    throw new CliError(cause instanceof MissingError ? EXIT.incomplete : EXIT.unverified, cause.message, {
      cause,
    });
  }
}
