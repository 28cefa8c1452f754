/** Defines `lastmile cluster add` and `lastmile cluster remove`. */

import { resolve } from 'node:path';
import { type Command, Option } from 'commander';
import { lastmile } from '../../../common/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { AddClusterMemberResponse__Output } from '../../../proto/gen/lastmile/v1/AddClusterMemberResponse.ts';
import type { ClusterMember__Output } from '../../../proto/gen/lastmile/v1/ClusterMember.ts';
import type { RemovedClusterMember__Output } from '../../../proto/gen/lastmile/v1/RemovedClusterMember.ts';
import { type ConnectionFlags, withConnection, withControlClient } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { fields, json, printableJson, write } from '../../shared/output.ts';
import { rejectUnusedOptions } from '../../shared/unused-options.ts';

interface RemoveFlags extends ConnectionFlags {
  readonly reason: string;
}

interface AddFlags extends RemoveFlags {
  readonly origin?: string;
  readonly publicKey?: string;
  readonly pod?: string;
  readonly ifAbsent?: boolean;
  readonly replaces?: string;
}

const SECRETS = [
  "the database password, or the host's database certificate",
  'the PIN of every token that the host could reach',
  "the host's X.509-SVID",
  'the credentials of sinks, webhooks and other egress destinations',
];

/** Formats an entry of `cluster.members`, with a line feed. */
export function memberEntry({ origin, publicKey }: ClusterMember__Output): string {
  return `${printableJson(`- { origin: ${JSON.stringify(origin)}, public_key: ${JSON.stringify(publicKey)} }`)}\n`;
}

export function addAddMember(cluster: Command, context: CliContext): void {
  const command = cluster
    .command('add')
    .description(
      "Add a broker to the cluster, and print the lines for its lastmile.yaml. They hold no secret, and no other broker's file changes. Under `governance`, repeat the command once it is approved. For administrators.",
    )
    .option('--origin <origin>', "the new broker's audit.origin")
    .option('--public-key <key>', 'the public key that `cluster key` printed on its host')
    .option(
      '--pod <name>',
      'instead of those two, create an origin and a key for this pod, and edit the Kubernetes overlay in --instance',
    )
    .addOption(
      new Option('--if-absent', 'succeed if --pod already has a member').conflicts(['replaces', 'origin']),
    )
    .option('--replaces <origin>', 'also remove this member, as `cluster remove` does')
    .requiredOption('--reason <text>', 'reason to record in the audit log')
    .addHelpText(
      'after',
      '\nExample:\n  lastmile cluster add --origin example.org/lastmile/4 --public-key KEY --replaces example.org/lastmile/3 --reason INC-81\n',
    )
    .action(async (flags: AddFlags, asGiven: Command) => {
      const { origin, publicKey, pod } = flags;
      if (pod !== undefined) {
        rejectUnusedOptions(asGiven, ['origin', 'publicKey'], '--pod creates them');
        return await addPodMember(context, flags, pod);
      }
      if (origin === undefined || publicKey === undefined) {
        throw new CliError(EXIT.usage, '--origin and --public-key are required, or --pod on Kubernetes');
      }
      const response = await addMember(context, flags, origin, publicKey);
      await write(
        context.stdout,
        flags.json === true ? json(addedJson(response)) : addedText(origin, response),
      );
    });
  withConnection(command, context);
}

function addMember(
  context: CliContext,
  flags: AddFlags,
  origin: string,
  publicKey: string,
): Promise<AddClusterMemberResponse__Output> {
  const { replaces, reason } = flags;
  const change = { added: origin, removes: replaces !== undefined };
  return withControlClient(confirming(context, change), flags, (client) =>
    client.admin('AddClusterMember', { origin, publicKey, replaces: replaces ?? '', reason }),
  );
}

async function addPodMember(context: CliContext, flags: AddFlags, pod: string): Promise<void> {
  const { addPod, memberOfPod } = await import('./pods.ts');
  const present = flags.ifAbsent ? memberOfPod(resolve(context.cwd, flags.instance), pod) : undefined;
  if (present !== undefined) {
    const result = { origin: present, next: [], changed: false };
    return write(context.stdout, flags.json === true ? json(result) : fields([['unchanged', present]]));
  }
  const { origin, response, next } = await addPod(
    resolve(context.cwd, flags.instance),
    { pod, replaces: flags.replaces },
    (origin, publicKey) => addMember(context, flags, origin, publicKey),
  );
  const text = fields([...addedFields(origin, response), ['to start it', next]]);
  await write(
    context.stdout,
    flags.json === true ? json({ ...addedJson(response), origin, next, changed: true }) : text,
  );
}

export function addRemoveMember(cluster: Command, context: CliContext): void {
  const command = cluster
    .command('remove')
    .description(
      'Remove a broker from the cluster permanently. It stops when it learns of this, and its origin and key cannot be added again. Lists the members that it added, and the secrets to change. Under `governance`, repeat the command once it is approved. For administrators.',
    )
    .argument('<origin>', "the broker's audit.origin")
    .requiredOption('--reason <text>', 'reason to record in the audit log')
    .addHelpText(
      'after',
      "\nExample:\n  lastmile cluster remove example.org/lastmile/3 --reason 'its zone is closed'\n",
    )
    .action(async (origin: string, flags: RemoveFlags) => {
      const { removed, log } = await withControlClient(
        confirming(context, { removes: true }),
        flags,
        (client) => client.admin('RemoveClusterMember', { origin, reason: flags.reason }),
      );
      if (!removed) throw new Error('the response to RemoveClusterMember has no member');
      const { removePod } = await import('./pods.ts');
      const next = await removePod(resolve(context.cwd, flags.instance), origin);
      const overlay = next.length === 0 ? [] : [['in Kubernetes', next] as const];
      const text = fields([...removalFields(removed), ['log entry', log?.leafIndex], ...overlay]);
      const result = { ...removalJson(removed), log, ...(next.length > 0 && { next }) };
      await write(context.stdout, flags.json === true ? json(result) : text);
    });
  withConnection(command, context);
}

/**
 * Only a running broker that lags makes a removal incomplete. Any other reads the removal before the removed member's
 * later records. A new member cannot confirm anything yet.
 */
export function confirming(
  context: CliContext,
  { added, removes }: { readonly added?: string; readonly removes: boolean },
): CliContext {
  return {
    ...context,
    onConfirmation: (confirmation) => {
      const unconfirmed = confirmation.unconfirmed.filter(({ origin }) => origin !== added);
      const takesAway = removes && unconfirmed.some(({ state }) => state === 'behind');
      context.onConfirmation?.({ ...confirmation, unconfirmed, takesAway });
    },
  };
}

function addedJson({ members, addedAt, removed, log, unchanged }: AddClusterMemberResponse__Output): object {
  return { members, addedAt, ...(removed && { removed: removalJson(removed) }), log, changed: !unchanged };
}

function addedFields(
  origin: string,
  { removed, log }: AddClusterMemberResponse__Output,
): Parameters<typeof fields>[0] {
  return [['added', origin], ...(removed ? removalFields(removed) : []), ['log entry', log?.leafIndex]];
}

/** The text is YAML, with everything else as comments. */
function addedText(origin: string, response: AddClusterMemberResponse__Output): string {
  const { members, addedAt } = response;
  const report = fields(addedFields(origin, response));
  return [
    report.replace(/^(?=.)/gm, '# '),
    '# Put these lines under `cluster` in the lastmile.yaml of the new broker, and start it with an empty state.\n',
    'members:\n',
    ...members.map((member) => `  ${memberEntry(member)}`),
    `added_at: ${addedAt}\n`,
  ].join('');
}

function removalJson({ origin, addedMembers, isAwaited }: RemovedClusterMember__Output): object {
  return { origin, addedMembers, isAwaited, secrets: SECRETS };
}

function removalFields({
  origin,
  addedMembers,
  isAwaited,
}: RemovedClusterMember__Output): Parameters<typeof fields>[0] {
  const goOn = `the cluster still waits for its records: see in ${lastmile`status`} what giving them up exhausts, then run ${lastmile`cluster go-on --without ${origin} --reason '…'`}`;
  return [
    ['removed', origin],
    ['members that it added', addedMembers.length === 0 ? 'none' : addedMembers],
    ['secrets to change', SECRETS],
    ['next', [...(isAwaited ? [goOn] : []), 'keep its audit log, and see docs/runbooks/broker-lost.md']],
  ];
}
