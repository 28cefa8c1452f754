/** Defines `lastmile cluster switch-over`. */

import type { Command } from 'commander';
import { type ConnectionFlags, withConnection, withControlClient } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { fields, json, write } from '../../shared/output.ts';

export function addSwitchOver(cluster: Command, context: CliContext): void {
  const command = cluster
    .command('switch-over')
    .description(
      'Switch an upgraded cluster to the journal format of 0.5.0. This ends rollback to earlier releases. It enables `cluster add` and `cluster remove`, and lets a majority go on after a failover. Every member must have run this release, also a stopped one. For administrators.',
    )
    .requiredOption('--reason <text>', 'reason to record in the audit log')
    .addHelpText('after', "\nExample:\n  lastmile cluster switch-over --reason 'all brokers are upgraded'\n")
    .action(async (flags: ConnectionFlags & { readonly reason: string }) => {
      const { isChanged, log } = await withControlClient(context, flags, (client) =>
        client.admin('SwitchOverCluster', { reason: flags.reason }),
      );
      const text = fields([
        ['cluster', isChanged ? 'switched over' : 'already switched over'],
        ['rollback', 'ended: releases before 0.5.0 cannot read the state any more'],
        ['log entry', log?.leafIndex],
      ]);
      await write(context.stdout, flags.json === true ? json({ isChanged, log }) : text);
    });
  withConnection(command, context);
}
