/** Exposes backup and restore to the CLI. */

import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { isDiskFull } from '../../common/errors/disk-full.ts';
import { createBackup } from './create.ts';
import { discardHistory } from './discard-history.ts';
import type { Backups } from './reports.ts';
import { restore } from './restore.ts';
import { addToSeries } from './series.ts';
import { verifyBackup } from './verify.ts';

export const BACKUPS: Backups = {
  create: (options) => withFileErrors(() => createBackup(options)),
  addToSeries: (options) => withFileErrors(() => addToSeries(options)),
  verify: (directory, keys) => withFileErrors(async () => (await verifyBackup(directory, keys)).report),
  discardHistory: (options) => withFileErrors(() => discardHistory(options)),
  restore: (options) => withFileErrors(() => restore(options)),
};

/** Reports file system errors, such as a full disk or denied access, without a stack trace. */
async function withFileErrors<T>(work: () => Promise<T>): Promise<T> {
  try {
    return await work();
  } catch (cause) {
    if (!(cause instanceof Error && ('syscall' in cause || cause.name === 'StorageError'))) throw cause;
    throw new CliError(EXIT.failed, cause.message, {
      advice: isDiskFull(cause)
        ? 'free some space, then run the same command again'
        : "check the path and its owner, then run the same command again as the broker's user",
      cause,
    });
  }
}
