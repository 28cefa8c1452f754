/** Implements `lastmile audit restore`, which adds archived entries to a copy of the audit log. */

import type { Command } from 'commander';
import { restoreArchived } from '../../../../audit/retention/restore.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import { SET_ARCHIVE } from '../../../../evidence/query/gap-remedies.ts';
import { timeOrAgo } from '../../../input/time.ts';
import type { CliContext } from '../../../shared/context.ts';
import { json, write } from '../../../shared/output.ts';
import { type DirectoryFlags, selectedArchive, withLogDirectory } from './directories.ts';

export function addAuditRestore(audit: Command, context: CliContext): void {
  audit
    .command('restore')
    .summary('restore pruned entries from the archive')
    .description(
      'Restore pruned entries from the archive, so that queries and verifiers can read them. Each entry is checked against the Merkle tree. No broker may be running on the directory, so work on a copy. Exit code 4 if the archive differs from the log, 5 if it lacks entries.',
    )
    .requiredOption('--directory <dir>', 'a copy of the log')
    .option('--archive <dir>', "the log's archive; default: the client profile's `archive`")
    .option(
      '--since <time>',
      'restore only back to this time: RFC 3339, or a time ago such as 400d',
      timeOrAgo,
    )
    .option('--json', 'print JSON')
    .addHelpText(
      'after',
      '\nExample:\n  lastmile audit restore --directory copy/ --archive /mnt/archive --since 2026-01-01T00:00:00Z\n',
    )
    .action(async (flags: DirectoryFlags & { readonly since?: string }) => {
      const { directory, problems } = await selectedArchive(context, flags);
      const restored = await withLogDirectory(
        context,
        { ...flags, archive: directory },
        'write',
        (storage, archive) => {
          if (archive !== undefined) return restoreArchived(storage, archive, flags.since);
          if (problems.length > 0) throw new CliError(EXIT.incomplete, problems.join('; '));
          throw new CliError(EXIT.usage, 'no archive of this log is known', {
            advice: `give --archive, or ${SET_ARCHIVE}`,
          });
        },
      );
      const { entries, prunedBefore, isComplete } = restored;
      await write(
        context.stdout,
        flags.json === true
          ? json(restored)
          : `restored ${entries} entries; the log now begins at entry ${prunedBefore}\n`,
      );
      if (!isComplete)
        throw new CliError(
          EXIT.incomplete,
          `the archive does not have the entries just before ${prunedBefore}`,
        );
    });
}
