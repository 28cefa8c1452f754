/** Implements `lastmile audit checkpoint`. */

import type { Command } from 'commander';
import { reportedVerifierKeys } from '../../input/verifier-key.ts';
import { CONTROL } from '../../runner/connections.ts';
import { commandsOf } from '../../runner/runner.ts';
import type { CliContext } from '../../shared/context.ts';
import { printable } from '../../shared/output.ts';

export function addAuditCheckpoint(audit: Command, context: CliContext): void {
  commandsOf(audit, context)('checkpoint', {
    summary: 'print a signed checkpoint',
    description:
      'Print a signed checkpoint of the audit log. Store it elsewhere to detect later truncation or rewriting of the entries that it covers.',
    options: {
      '--newest': 'print the last signed checkpoint instead of signing a new one over all entries',
      '--heads': {
        help: 'first commit the per-subject chain heads in a log.heads entry',
        conflicts: ['newest'],
      },
      '--out <file>': 'output file; default standard output',
    },
    examples: ['lastmile audit checkpoint --out checkpoint.$(date +%F)'],
    connection: CONTROL,
    async run(client, { flags }) {
      const answer = await client.audit('GetCheckpoint', {
        fresh: flags.newest !== true,
        commitHeads: flags.heads === true,
      });
      const { checkpoint, verifierKey } = answer;
      return { checkpoint, verifierKey, verifierKeys: reportedVerifierKeys(answer) };
    },
    data: ({ checkpoint }, { flags }) =>
      flags.out === undefined ? printable(checkpoint, '\n') : Buffer.from(checkpoint),
    writesDataLast: true,
  });
}
