/** Defines `lastmile ca dismiss`, which ends the alarm about a certificate that nobody will replace. */

import type { Command } from 'commander';
import { CONTROL } from '../../runner/connections.ts';
import { commandsOf } from '../../runner/runner.ts';
import type { CliContext } from '../../shared/context.ts';
import { fields } from '../../shared/output.ts';

export function addDismiss(group: Command, context: CliContext): void {
  commandsOf(group, context)('dismiss', {
    description:
      'Dismiss the alarm about an unused certificate. Revokes nothing, and needs no CA. A line of renewals is dismissed on every member until it renews again, and a client on this broker until it connects again. For operators.',
    arguments: { '<name...>': "a line's first key or a client's SPIFFE ID, from `status --certificates`" },
    options: {
      '--reason <text>': { help: 'why; recorded in the audit log', required: true },
      '--undo': 'report these lines of renewals again',
    },
    examples: ['lastmile ca dismiss spiffe://example.org/workload/orders --reason "off until May"'],
    connection: CONTROL,
    async run(client, { args, flags: { reason, undo = false } }) {
      const names = [...args.name];
      const { log } = await client.admin('DismissCertificates', { names, reason, undo });
      return { names, dismissed: !undo, log };
    },
    text: ({ names, dismissed, log }) =>
      fields([
        [dismissed ? 'dismissed' : 'reported again', names],
        ['log entry', log?.leafIndex],
      ]),
  });
}
