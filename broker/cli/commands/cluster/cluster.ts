/** Defines `lastmile cluster`, which creates member keys, changes the members and runs manual recovery steps. */

import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import type { Command } from 'commander';
import { lastmile } from '../../../base/command-hint.ts';
import type {
  EarlierMembersReport,
  ExhaustedAllowances,
  PolicyFileReport,
} from '../../../server/backup/reports.ts';
import { collect } from '../../input/arguments.ts';
import { CONTROL } from '../../runner/connections.ts';
import { commandsOf } from '../../runner/runner.ts';
import { instanceOption, jsonOption, REASON } from '../../shared/common-options.ts';
import type { CliContext } from '../../shared/context.ts';
import { tasks } from '../../shared/local-tasks.ts';
import { fields, json, printable, write } from '../../shared/output.ts';
import { supersededFileField } from '../../shared/superseded-file.ts';
import { rejectUnusedOptions } from '../../shared/unused-options.ts';
import { addFinalLog } from './final-log.ts';
import { addFound } from './found.ts';
import { addAddMember, addRemoveMember, memberEntry } from './members.ts';

interface Decision {
  readonly reason: string;
  readonly nothingLost?: boolean;
  readonly json?: boolean;
}

export function addCluster(program: Command, context: CliContext): void {
  const cluster = program
    .command('cluster')
    .description('Manage a cluster of brokers that share a database. See docs/guides/cluster.md.');
  addKey(cluster, context);
  addFound(cluster, context);
  addAddMember(cluster, context);
  addRemoveMember(cluster, context);
  addFinalLog(cluster, context);
  addGoOn(cluster, context);
  addRewriteJournal(cluster, context);
  addLeave(cluster, context);
}

function addKey(cluster: Command, context: CliContext): void {
  cluster
    .command('key')
    .description(
      "Create a broker's cluster signing key and print its entry for cluster.members. Standard error shows the command that adds the broker to a cluster. The broker signs its journal records with this key. An existing key file is reused. Run it on that broker's machine.",
    )
    .argument('<file>', 'key file, as set by cluster.key in lastmile.yaml')
    .requiredOption('--origin <origin>', "the broker's audit.origin")
    .addOption(jsonOption())
    .addHelpText(
      'after',
      '\nExample:\n  lastmile cluster key /etc/lastmile/cluster.key --origin example.org/lastmile/2\n',
    )
    .action(async (file: string, flags: { readonly origin: string; readonly json?: boolean }) => {
      const { origin } = flags;
      const path = resolve(context.cwd, file);
      const changed = !existsSync(path);
      const publicKey = await tasks.memberKey(path);
      if (flags.json === true) return await write(context.stdout, json({ origin, publicKey, changed }));
      await write(context.stdout, memberEntry({ origin, publicKey }));
      // A YAML comment, so that a script which merges both streams can still parse them.
      const add = lastmile`cluster add --origin ${origin} --public-key ${publicKey} --reason '…'`;
      await write(
        context.stderr,
        `# To join a running cluster, have an administrator run ${printable(add)}\n`,
      );
    });
}

function addGoOn(cluster: Command, context: CliContext): void {
  commandsOf(cluster, context)('go-on', {
    description:
      'Stop waiting for lost brokers after a database failover or restore. Records that only those brokers had are lost, so this voids the approvals that they may have used, exhausts budgets and freezes rules that have guards. See docs/runbooks/database-restored.md. For operators.',
    options: {
      '--without <origin>': { help: 'origin of a lost broker (repeatable)', parse: collect, default: [] },
      '--nothing-lost':
        'assert that the database has every record, as after VACUUM FULL or the promotion of a synchronous standby; leaves approvals, budgets and rules unchanged',
      ...REASON,
    },
    examples: ["lastmile cluster go-on --without example.org/lastmile/3 --reason 'its disk is lost, INC-81'"],
    connection: CONTROL,
    async run(client, { flags: { without: origins, nothingLost = false, reason } }) {
      const answer = await client.admin('GoOnWithout', { origins, nothingLost, reason });
      const { log, voidApprovals, spentRules, frozenRules, spentPoolKeys } = answer;
      if (spentRules.length > 0) {
        context.warn?.(
          `all that was left of these budgets is now exhausted, permanently or until their calendar period ends: ${spentRules.join(', ')}; ${lastmile`status`} says how to reopen them`,
        );
      }
      return { voidApprovals, spentRules, frozenRules, ...(spentPoolKeys > 0 && { spentPoolKeys }), log };
    },
    text(usedUp, { flags }) {
      const next = flags.without.map((origin) => lastmile`cluster remove ${origin} --reason '…'`).join('; ');
      return recoveryText(usedUp, usedUp.log?.leafIndex, next);
    },
  });
}

function addRewriteJournal(cluster: Command, context: CliContext): void {
  commandsOf(cluster, context)('rewrite-journal', {
    description:
      "Replace the journal in the database with this broker's replica. Use it after rows were forged or deleted. The other brokers then add any later records that they have. Shared state stays read-only until all brokers have responded. For operators.",
    options: REASON,
    examples: ["lastmile cluster rewrite-journal --reason 'a forged row, INC-82'"],
    connection: CONTROL,
    run: (client, { flags: { reason } }) => client.admin('RewriteJournal', { reason }),
    json: ({ version, log }) => ({ version, log }),
    text: ({ version, log }) =>
      fields([
        ['journal', `restored from this broker's replica, up to version ${version}`],
        ['log entry', log?.leafIndex],
        ['next', `${lastmile`status --all`} shows when all brokers have responded`],
      ]),
  });
}

function addLeave(cluster: Command, context: CliContext): void {
  cluster
    .command('leave')
    .description(
      "Convert a cluster member to a standalone broker. It keeps all the state that it has replicated. It cannot know what the other brokers have used since, so this voids approvals, exhausts budgets, freezes rules that have guards, and makes AES keys decrypt-only until they are rotated. Run it on the broker's machine while the broker is stopped.",
    )
    .option(
      '--nothing-lost',
      'assert that the other brokers were permanently stopped while this one was up to date; leaves approvals, budgets and rules unchanged',
    )
    .requiredOption('--reason <text>', 'reason to record in the audit log')
    .addOption(instanceOption(context))
    .option('--config <file>', "configuration file (default: the instance's lastmile.yaml)")
    .addOption(jsonOption())
    .addHelpText(
      'after',
      "\nExample:\n  lastmile cluster leave --nothing-lost --reason 'one broker is enough'\n",
    )
    .action(
      async (flags: Decision & { readonly instance: string; readonly config?: string }, asGiven: Command) => {
        if (flags.config !== undefined)
          rejectUnusedOptions(asGiven, ['instance'], '--config takes precedence');
        const left = await tasks.leaveCluster({
          configPath: resolve(context.cwd, flags.config ?? `${flags.instance}/lastmile.yaml`),
          reason: flags.reason,
          isNothingLost: flags.nothingLost === true,
        });
        const next = 'remove `cluster` from lastmile.yaml, and start the broker';
        await write(
          context.stdout,
          flags.json === true ? json(left) : recoveryText(left, left.leafIndex, next),
        );
      },
    );
}

function recoveryText(
  usedUp: ExhaustedAllowances & PolicyFileReport & Partial<EarlierMembersReport>,
  leafIndex: number | undefined,
  next: string,
): string {
  const uncounted = usedUp.uncountedMembers?.join(', ');
  return fields([
    ['approvals', `${usedUp.voidApprovals} void`],
    ['budgets spent', usedUp.spentRules],
    ['rules frozen', usedUp.frozenRules],
    ['pool keys spent', usedUp.spentPoolKeys],
    supersededFileField(usedUp.supersededPolicyFile),
    ['log entry', leafIndex],
    ['next', next],
    [
      'then',
      uncounted &&
        `run ${lastmile`cluster final-log DIR --reason '…'`} with the audit log of each of ${uncounted}`,
    ],
  ]);
}
