/** Implements `lastmile audit fsck`, which checks an audit log's files and repairs hash tiles. */

import type { Command } from 'commander';
import { type FsckReport, fsck, fsckAndRepair } from '../../../audit/fsck/fsck.ts';
import { lastmile } from '../../../common/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { CliContext } from '../../shared/context.ts';
import { fields, json, printable, write } from '../../shared/output.ts';
import { type DirectoryFlags, inDirectories } from './directories.ts';

const RESULTS = {
  sound: 'clean; no signature was checked',
  incomplete: 'INCOMPLETE',
  changed: 'DAMAGED',
} as const;

export function addAuditFsck(audit: Command, context: CliContext): void {
  audit
    .command('fsck')
    .description(
      'Checks the files of a log: derives every tile again from the entries, and reads write-ahead segments, snapshots, evidence and the archive. Needs no broker and no key, and so checks no signature. The log may grow meanwhile. Exit code 4 when a file is damaged, 5 when one is missing.',
    )
    .requiredOption('--directory <dir>', 'the directory of the broker, or a copy')
    .option('--archive <dir>', 'its archive, which is held against the tree')
    .option(
      '--repair',
      'write wrong or missing tiles of hashes anew, if the entries make the root of the checkpoint; the broker must not run',
    )
    .option('--json', 'for machines')
    .addHelpText(
      'after',
      '\nExample:\n  lastmile audit fsck --directory /var/lib/lastmile/log --archive /mnt/archive\n',
    )
    .action(async (flags: DirectoryFlags & { readonly repair?: boolean }) => {
      const report =
        flags.repair === true
          ? await inDirectories(context, flags, 'write', fsckAndRepair)
          : await inDirectories(context, flags, 'read', fsck);
      await write(context.stdout, flags.json === true ? json(report) : reportText(report, flags));
      if (report.verdict === 'sound') return;
      const advice = report.isRepairable
        ? `the entries are intact: stop the broker, keep a copy, and run this again with --repair`
        : `keep a copy as it is, bring back what is named from a backup, and run ${lastmile`audit verify`}`;
      throw report.verdict === 'changed'
        ? new CliError(EXIT.unverified, 'files of the log are damaged', { advice })
        : new CliError(EXIT.incomplete, 'files of the log are missing', { advice });
    });
}

function reportText(
  report: FsckReport & { readonly repaired?: number },
  { archive }: DirectoryFlags,
): string {
  const inArchive =
    archive === undefined ? '--archive checks them' : `the archive has ${report.archived} of them`;
  const summary = fields([
    ['log', report.origin],
    ['entries', `${report.entries} published, ${report.unpublished} not yet`],
    ['pruned', report.prunedBefore === 0 ? 'none' : `${report.prunedBefore} entries; ${inArchive}`],
    [
      'tiles',
      `${report.tiles} derived again${report.repaired === undefined ? '' : `, ${report.repaired} repaired`}`,
    ],
    ['result', RESULTS[report.verdict]],
  ]);
  const findings = report.findings.map(
    ({ severity, message, leafIndex }) =>
      `${severity}: ${printable(message)}${leafIndex === undefined ? '' : ` (entry ${leafIndex})`}\n`,
  );
  return (
    summary +
    findings.join('') +
    (report.leftOut === 0 ? '' : `${report.leftOut} more findings are not shown\n`)
  );
}
