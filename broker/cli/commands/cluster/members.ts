/** Defines `lastmile cluster add` and `lastmile cluster remove`. */

import { resolve } from 'node:path';
import type { Command } from 'commander';
import { lastmile } from '../../../base/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { AddClusterMemberResponse__Output } from '../../../proto/gen/lastmile/v1/AddClusterMemberResponse.ts';
import type { ClusterMember__Output } from '../../../proto/gen/lastmile/v1/ClusterMember.ts';
import type { RemovedClusterMember__Output } from '../../../proto/gen/lastmile/v1/RemovedClusterMember.ts';
import { CONTROL, onDemand } from '../../runner/connections.ts';
import { commandsOf } from '../../runner/runner.ts';
import { REASON } from '../../shared/common-options.ts';
import type { CliContext } from '../../shared/context.ts';
import { fields, printableJson } from '../../shared/output.ts';
import { rejectUnusedOptions } from '../../shared/unused-options.ts';

interface Addition {
  readonly origin: string;
  /** Absent if the pod already had a member. */
  readonly response?: AddClusterMemberResponse__Output;
  /** The steps that start a new pod. */
  readonly next?: readonly string[];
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
  commandsOf(cluster, context)('add', {
    description:
      "Add a broker to the cluster, and print the lines for its lastmile.yaml. They hold no secret, and no other broker's file changes. Under `governance`, repeat the command once it is approved. For administrators.",
    options: {
      '--origin <origin>': "the new broker's audit.origin",
      '--public-key <key>': 'the public key that `cluster key` printed on its host',
      '--pod <name>':
        'instead of those two, create an origin and a key for this pod, and edit the Kubernetes overlay in --instance',
      '--if-absent': { help: 'succeed if --pod already has a member', conflicts: ['replaces', 'origin'] },
      '--replaces <origin>': 'also remove this member, as `cluster remove` does',
      ...REASON,
    },
    examples: [
      'lastmile cluster add --origin example.org/lastmile/4 --public-key KEY --replaces example.org/lastmile/3 --reason INC-81',
    ],
    connection: onDemand(CONTROL),
    prepare({ flags: { origin, publicKey, pod }, command }) {
      if (pod !== undefined) {
        rejectUnusedOptions(command, ['origin', 'publicKey'], '--pod creates them');
        return { pod };
      }
      if (origin === undefined || publicKey === undefined) {
        throw new CliError(EXIT.usage, '--origin and --public-key are required, or --pod on Kubernetes');
      }
      return { origin, publicKey };
    },
    async run(connect, { flags, prepared }): Promise<Addition> {
      const { replaces, reason } = flags;
      const add = (origin: string, publicKey: string) =>
        connect((client) => {
          const change = { added: origin, removes: replaces !== undefined };
          client.onConfirmation = confirming(context, change).onConfirmation;
          return client.admin('AddClusterMember', { origin, publicKey, replaces: replaces ?? '', reason });
        });
      const { pod, origin, publicKey } = prepared;
      if (pod === undefined) return { origin, response: await add(origin, publicKey) };
      const { addPod, memberOfPod } = await import('./pods.ts');
      const overlay = resolve(context.cwd, flags.instance);
      const present = flags.ifAbsent ? memberOfPod(overlay, pod) : undefined;
      if (present !== undefined) return { origin: present };
      return await addPod(overlay, { pod, replaces }, add);
    },
    json({ origin, response, next }) {
      if (response === undefined) return { origin, next: [], changed: false };
      if (next === undefined) return addedJson(response);
      return { ...addedJson(response), origin, next, changed: true };
    },
    text({ origin, response, next }) {
      if (response === undefined) return fields([['unchanged', origin]]);
      if (next === undefined) return addedText(origin, response);
      return fields([...addedFields(origin, response), ['to start it', next]]);
    },
  });
}

export function addRemoveMember(cluster: Command, context: CliContext): void {
  commandsOf(cluster, context)('remove', {
    description:
      'Remove a broker from the cluster permanently. It stops when it learns of this, and its origin and key cannot be added again. Lists the members that it added, and the secrets to change. Under `governance`, repeat the command once it is approved. For administrators.',
    arguments: { '<origin>': "the broker's audit.origin" },
    options: REASON,
    examples: ["lastmile cluster remove example.org/lastmile/3 --reason 'its zone is closed'"],
    connection: CONTROL,
    async run(client, { args: { origin }, flags }) {
      client.onConfirmation = confirming(context, { removes: true }).onConfirmation;
      const { removed, log } = await client.admin('RemoveClusterMember', { origin, reason: flags.reason });
      if (!removed) throw new Error('the response to RemoveClusterMember has no member');
      const { removePod } = await import('./pods.ts');
      return { removed, log, next: await removePod(resolve(context.cwd, flags.instance), origin) };
    },
    json: ({ removed, log, next }) => ({ ...removalJson(removed), log, ...(next.length > 0 && { next }) }),
    text: ({ removed, log, next }) =>
      fields([...removalFields(removed), ['log entry', log?.leafIndex], ['in Kubernetes', next]]),
  });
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
