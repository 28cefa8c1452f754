/** Implements `lastmile audit accept`, which resumes an audit log that is shorter than its signed checkpoint. */

import { resolve } from 'node:path';
import type { Command } from 'commander';
import { instanceOption } from '../../../shared/common-options.ts';
import type { CliContext } from '../../../shared/context.ts';
import { tasks } from '../../../shared/local-tasks.ts';
import { json, printable, write } from '../../../shared/output.ts';
import { rejectUnusedOptions } from '../../../shared/unused-options.ts';

interface Flags {
  readonly reason: string;
  readonly instance: string;
  readonly config?: string;
  readonly json?: boolean;
}

export function addAuditAccept(audit: Command, context: CliContext): void {
  audit
    .command('accept')
    .summary('resume a log that has permanently lost entries')
    .description(
      "Resume an audit log that is shorter than its signed checkpoint, or than a cluster member's last heartbeat reported, for example after restoring an older backup or disk snapshot. The missing entries are permanently lost. Also use this command if the log and the state disagree on the active policy: it discards the state's version, including `governance`. It records the decision in a new entry, and keeps a copy of the original files beside the log. Run it on the broker's host, with the broker stopped.",
    )
    .requiredOption('--reason <text>', 'reason, recorded in the audit log')
    .addOption(instanceOption(context))
    .option('--config <file>', "configuration file; default: the instance's lastmile.yaml")
    .option('--json', 'print JSON')
    .addHelpText(
      'after',
      "\nExample:\n  lastmile audit accept --reason 'disk lost, restored the backup of Sunday' --config /etc/lastmile/lastmile.yaml\n",
    )
    .action(async (flags: Flags, asGiven: Command) => {
      if (flags.config !== undefined)
        rejectUnusedOptions(asGiven, ['instance'], '--config already selects the instance');
      const config =
        flags.config === undefined
          ? resolve(context.cwd, flags.instance, 'lastmile.yaml')
          : resolve(context.cwd, flags.config);
      const accepted = await tasks.acceptLog(config, flags.reason);
      await write(
        context.stdout,
        flags.json === true
          ? json(accepted)
          : printable(
              `accepted, recorded as entry ${accepted.leafIndex}\nfound: ${accepted.finding}\n${dropped(accepted.policy)}original files kept in: ${accepted.kept}\n`,
              '\n',
            ),
      );
    });
}

function dropped(policy: string | undefined): string {
  return policy === undefined ? '' : `discarded the state's policy record: ${policy}\n`;
}
