/** Implements `lastmile audit fsck`, which checks an audit log's files and repairs hash tiles. */

import type { Command } from 'commander';
import { type FsckReport, fsck, fsckAndRepair } from '../../../../audit/fsck/fsck.ts';
import { lastmile } from '../../../../base/command-hint.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import type { CliContext } from '../../../shared/context.ts';
import { fields, json, printable, write } from '../../../shared/output.ts';
import { type DirectoryFlags, selectedArchive, withLogDirectory } from './directories.ts';

const RESULTS = {
  sound: 'clean; no signature was checked',
  incomplete: 'INCOMPLETE',
  changed: 'DAMAGED',
} as const;

export function addAuditFsck(audit: Command, context: CliContext): void {
  audit
    .command('fsck')
    .summary("check the log's files for damage")
    .description(
      "Check an audit log's files: recompute every tile from the entries, and read the write-ahead segments, snapshots, evidence and archive. Needs no broker or key, and checks no signatures. The log may grow during the check. Exit code 4 if a file is damaged, 5 if one is missing or cannot be decompressed.",
    )
    .requiredOption('--directory <dir>', "the broker's audit directory, or a copy")
    .option(
      '--archive <dir>',
      "the log's archive, to check against the Merkle tree; default: the client profile's `archive`",
    )
    .option(
      '--repair',
      "regenerate wrong or missing hash tiles, if the entries match the checkpoint's root; stop the broker first",
    )
    .option('--json', 'print JSON')
    .addHelpText(
      'after',
      '\nExample:\n  lastmile audit fsck --directory /var/lib/lastmile/log --archive /mnt/archive\n',
    )
    .action(async (given: DirectoryFlags & { readonly repair?: boolean }) => {
      const { directory: archive, problems } = await selectedArchive(context, given);
      const flags = { ...given, archive };
      const report =
        flags.repair === true
          ? await withLogDirectory(context, flags, 'write', fsckAndRepair)
          : await withLogDirectory(context, flags, 'read', fsck);
      await write(context.stdout, flags.json === true ? json(report) : reportText(report, flags));
      if (report.verdict === 'sound') {
        if (report.prunedBefore === 0 || problems.length === 0) return;
        throw new CliError(EXIT.incomplete, `the pruned entries were not checked: ${problems.join('; ')}`);
      }
      const advice = report.isRepairable
        ? `the entries are intact: stop the broker, keep a copy, and run this again with --repair`
        : `keep an unmodified copy, restore the listed files from a backup, and run ${lastmile`audit verify`}`;
      throw report.verdict === 'changed'
        ? new CliError(EXIT.unverified, 'files of the log are damaged', { advice })
        : new CliError(EXIT.incomplete, 'files of the log are missing or unreadable', { advice });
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
      `${report.tiles} recomputed${report.repaired === undefined ? '' : `, ${report.repaired} repaired`}`,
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
