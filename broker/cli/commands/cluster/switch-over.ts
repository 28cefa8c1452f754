/** Defines `lastmile cluster switch-over`. */

import type { Command } from 'commander';
import { CONTROL } from '../../runner/connections.ts';
import { commandsOf } from '../../runner/runner.ts';
import { REASON } from '../../shared/common-options.ts';
import type { CliContext } from '../../shared/context.ts';
import { fields } from '../../shared/output.ts';

export function addSwitchOver(cluster: Command, context: CliContext): void {
  commandsOf(cluster, context)('switch-over', {
    description:
      'Switch an upgraded cluster to the journal format of 0.5.0. This ends rollback to earlier releases. It enables `cluster add` and `cluster remove`, and lets a majority go on after a failover. Every member must have run this release, also a stopped one. For administrators.',
    options: REASON,
    examples: ["lastmile cluster switch-over --reason 'all brokers are upgraded'"],
    connection: CONTROL,
    run: (client, { flags: { reason } }) => client.admin('SwitchOverCluster', { reason }),
    json: ({ isChanged, log }) => ({ isChanged, log }),
    text: ({ isChanged, log }) =>
      fields([
        ['cluster', isChanged ? 'switched over' : 'already switched over'],
        ['rollback', 'ended: releases before 0.5.0 cannot read the state any more'],
        ['log entry', log?.leafIndex],
      ]),
  });
}
