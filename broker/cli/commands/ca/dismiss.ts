/** Defines `lastmile ca dismiss`, which ends the alarm about a certificate that nobody will replace. */

import type { Command } from 'commander';
import { type ConnectionFlags, withConnection, withControlClient } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { fields, json, write } from '../../shared/output.ts';

interface DismissFlags extends ConnectionFlags {
  readonly reason: string;
  readonly undo?: boolean;
}

export function addDismiss(group: Command, context: CliContext): void {
  const command = group
    .command('dismiss')
    .description(
      'Dismiss the alarm about an unused certificate. Revokes nothing, and needs no CA. A line of renewals is dismissed on every member until it renews again, and a client on this broker until it connects again. For operators.',
    )
    .argument('<name...>', "a line's first key or a client's SPIFFE ID, from `status --certificates`")
    .requiredOption('--reason <text>', 'why; recorded in the audit log')
    .option('--undo', 'report these lines of renewals again')
    .addHelpText(
      'after',
      '\nExample:\n  lastmile ca dismiss spiffe://example.org/workload/orders --reason "off until May"\n',
    )
    .action(async (names: string[], flags: DismissFlags) => {
      const { reason, undo = false } = flags;
      const { log } = await withControlClient(context, flags, (client) =>
        client.admin('DismissCertificates', { names, reason, undo }),
      );
      const text = fields([
        [undo ? 'reported again' : 'dismissed', names],
        ['log entry', log?.leafIndex],
      ]);
      await write(context.stdout, flags.json ? json({ names, dismissed: !undo, log }) : text);
    });
  withConnection(command, context);
}
