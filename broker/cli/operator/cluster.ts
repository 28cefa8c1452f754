/**
 * Defines `lastmile cluster`, which creates member keys and runs the recovery steps that need an operator's decision.
 */

import { resolve } from 'node:path';
import type { Command } from 'commander';
import { lastmile } from '../../common/command-hint.ts';
import type { UsedUp } from '../../server/backup/reports.ts';
import { collect } from '../input/arguments.ts';
import { tasks } from '../local/tasks.ts';
import {
  atControl,
  type ConnectionFlags,
  instanceOption,
  jsonOption,
  withConnection,
} from '../shared/connection.ts';
import type { CliContext } from '../shared/context.ts';
import { refuseGiven } from '../shared/dropped.ts';
import { fields, json, write } from '../shared/output.ts';

interface Decision {
  readonly reason: string;
  readonly nothingLost?: boolean;
  readonly json?: boolean;
}

export function addCluster(program: Command, context: CliContext): void {
  const cluster = program
    .command('cluster')
    .description('Several brokers on one database. See deploy/cluster.md.');
  addKey(cluster, context);
  addGoOn(cluster, context);
  addRewriteJournal(cluster, context);
  addLeave(cluster, context);
}

function addKey(cluster: Command, context: CliContext): void {
  cluster
    .command('key')
    .description(
      'Makes the key with which a broker signs what it tells the others, unless the file is there, and prints its line for cluster.members. Run it where that broker runs.',
    )
    .argument('<file>', 'cluster.key of lastmile.yaml')
    .requiredOption('--origin <origin>', 'audit.origin of that broker')
    .addOption(jsonOption())
    .addHelpText(
      'after',
      '\nExample:\n  lastmile cluster key /etc/lastmile/cluster.key --origin example.org/lastmile/2\n',
    )
    .action(async (file: string, flags: { readonly origin: string; readonly json?: boolean }) => {
      const { origin } = flags;
      const publicKey = await tasks.memberKey(resolve(context.cwd, file));
      const line = `- { origin: ${JSON.stringify(origin)}, public_key: "${publicKey}" }\n`;
      await write(context.stdout, flags.json === true ? json({ origin, publicKey }) : line);
    });
}

function addGoOn(cluster: Command, context: CliContext): void {
  const command = cluster
    .command('go-on')
    .description(
      'Ends the wait for brokers that cannot say what they had seen before the database failed over or was restored. What they alone had seen is lost, so approvals are void, budgets spent and rules with guards frozen. For operators; see deploy/runbooks/database-restored.md.',
    )
    .option('--without <origin>', 'a broker that is gone; repeat for each', collect, [])
    .option(
      '--nothing-lost',
      'you know that the database has every spend, as a synchronous standby has: nothing is void, spent or frozen',
    )
    .requiredOption('--reason <text>', 'why; goes into the log')
    .addHelpText(
      'after',
      "\nExample:\n  lastmile cluster go-on --without example.org/lastmile/3 --reason 'its disk is lost, INC-81'\n",
    )
    .action(async (flags: ConnectionFlags & Decision & { readonly without: string[] }) => {
      const { without: origins, nothingLost = false, reason } = flags;
      const { log, voidApprovals, spentRules, frozenRules } = await atControl(context, flags, (client) =>
        client.admin('GoOnWithout', { origins, nothingLost, reason }),
      );
      const usedUp = { voidApprovals, spentRules, frozenRules };
      const next =
        origins.length === 0 ? '' : `take ${origins.join(', ')} off cluster.members, at every broker`;
      await write(
        context.stdout,
        flags.json === true ? json({ ...usedUp, log }) : usedUpText(usedUp, log?.leafIndex, next),
      );
    });
  withConnection(command, context);
}

function addRewriteJournal(cluster: Command, context: CliContext): void {
  const command = cluster
    .command('rewrite-journal')
    .description(
      'Replaces the journal in the database with the copy of the broker that is asked, as after rows were forged or deleted. The others add what they have beyond, and nothing is spent until all have answered. For operators.',
    )
    .requiredOption('--reason <text>', 'why; goes into the log')
    .addHelpText('after', "\nExample:\n  lastmile cluster rewrite-journal --reason 'a forged row, INC-82'\n")
    .action(async (flags: ConnectionFlags & Decision) => {
      const { version, log } = await atControl(context, flags, (client) =>
        client.admin('RewriteJournal', { reason: flags.reason }),
      );
      const text = fields([
        ['journal', `this broker's, up to version ${version}`],
        ['log entry', log?.leafIndex],
        ['next', `${lastmile`status --all`} shows when all have answered`],
      ]);
      await write(context.stdout, flags.json === true ? json({ version, log }) : text);
    });
  withConnection(command, context);
}

function addLeave(cluster: Command, context: CliContext): void {
  cluster
    .command('leave')
    .description(
      'Makes the state of a broker that of one that is alone, with all that it has seen. It cannot know what the others have used since: approvals are void, budgets spent, rules with guards frozen, and AES keys only decrypt until they are rotated. Run it where the broker runs, while it does not.',
    )
    .option(
      '--nothing-lost',
      'the others were stopped for good while this one was in touch: nothing is void, spent or frozen',
    )
    .requiredOption('--reason <text>', 'why, for the record')
    .addOption(instanceOption(context))
    .option('--config <file>', 'configuration; default lastmile.yaml of the instance')
    .addOption(jsonOption())
    .addHelpText(
      'after',
      "\nExample:\n  lastmile cluster leave --nothing-lost --reason 'one broker is enough'\n",
    )
    .action(
      async (flags: Decision & { readonly instance: string; readonly config?: string }, asGiven: Command) => {
        if (flags.config !== undefined) refuseGiven(asGiven, ['instance'], '--config says which');
        const left = await tasks.leaveCluster({
          configPath: resolve(context.cwd, flags.config ?? `${flags.instance}/lastmile.yaml`),
          reason: flags.reason,
          isNothingLost: flags.nothingLost === true,
        });
        const next = 'take `cluster` out of lastmile.yaml, and start the broker';
        await write(
          context.stdout,
          flags.json === true ? json(left) : usedUpText(left, left.leafIndex, next),
        );
      },
    );
}

function usedUpText(usedUp: UsedUp, leafIndex: number | undefined, next: string): string {
  return fields([
    ['approvals', `${usedUp.voidApprovals} void`],
    ['budgets spent', usedUp.spentRules],
    ['rules frozen', usedUp.frozenRules],
    ['log entry', leafIndex],
    ['next', next],
  ]);
}
