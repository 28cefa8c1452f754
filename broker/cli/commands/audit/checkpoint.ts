/** Implements `lastmile audit checkpoint`. */

import { type Command, Option } from 'commander';
import { writeOutput } from '../../input/files.ts';
import { reportedVerifierKeys } from '../../input/verifier-key.ts';
import { type ConnectionFlags, withConnection, withControlClient } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { json, printable, write } from '../../shared/output.ts';

interface CheckpointFlags extends ConnectionFlags {
  readonly heads?: boolean;
  readonly newest?: boolean;
  readonly out?: string;
}

export function addAuditCheckpoint(audit: Command, context: CliContext): void {
  const command = audit
    .command('checkpoint')
    .summary('print a signed checkpoint')
    .description(
      'Print a signed checkpoint of the audit log. Store it elsewhere to detect later truncation or rewriting of the entries that it covers.',
    )
    .option('--newest', 'print the last signed checkpoint instead of signing a new one over all entries')
    .addOption(
      new Option('--heads', 'first commit the per-subject chain heads in a log.heads entry').conflicts(
        'newest',
      ),
    )
    .option('--out <file>', 'output file; default standard output')
    .addHelpText('after', '\nExample:\n  lastmile audit checkpoint --out checkpoint.$(date +%F)\n')
    .action(async (flags: CheckpointFlags) => {
      const answer = await withControlClient(context, flags, (client) =>
        client.audit('GetCheckpoint', { fresh: flags.newest !== true, commitHeads: flags.heads === true }),
      );
      const { checkpoint, verifierKey } = answer;
      if (flags.json === true)
        await write(
          context.stdout,
          json({ checkpoint, verifierKey, verifierKeys: reportedVerifierKeys(answer) }),
        );
      if (flags.out !== undefined) await writeOutput(context, flags.out, [Buffer.from(checkpoint)]);
      else if (flags.json !== true) await write(context.stdout, printable(checkpoint, '\n'));
    });
  withConnection(command, context);
}
