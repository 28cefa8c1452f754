/** Defines `lastmile drain`, which shuts down the running broker gracefully. */

import type { Command } from 'commander';
import { delay } from '../input/arguments.ts';
import { CONTROL } from '../runner/connections.ts';
import { commandsOf } from '../runner/runner.ts';
import { REASON } from '../shared/common-options.ts';
import type { CliContext } from '../shared/context.ts';

export function addDrain(program: Command, context: CliContext): void {
  commandsOf(program, context)('drain', {
    description:
      'Shut down the broker gracefully behind a load balancer. Health checks fail immediately, but the broker keeps serving for the --after period. It then finishes its calls and exits, as on SIGTERM. For operators.',
    options: {
      ...REASON,
      '--after <duration>': { help: 'how long to keep serving, such as 15s', parse: delay, default: 0 },
    },
    examples: ['lastmile drain --after 5s --reason "kernel update"'],
    connection: CONTROL,
    async run(client, { flags: { reason, after: afterSeconds } }) {
      const { log } = await client.admin('DrainBroker', { reason, afterSeconds });
      return { afterSeconds, log };
    },
    text({ afterSeconds, log }) {
      const when = afterSeconds === 0 ? 'immediately' : `in ${afterSeconds} s`;
      return `The broker now fails health checks, and shuts down ${when} (log entry ${log?.leafIndex}).\n`;
    },
  });
}
