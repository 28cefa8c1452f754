/** Defines `lastmile policy history`, `show`, `propose` and `activate`, which manage policy versions. */

import { isUtf8 } from 'node:buffer';
import type { Command } from 'commander';
import { lastmileLine } from '../../../common/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { decodeText } from '../../../common/text/decode.ts';
import type { ProposePolicyResponse__Output } from '../../../proto/gen/lastmile/v1/ProposePolicyResponse.ts';
import { positiveInteger } from '../../input/arguments.ts';
import { readFileBytes, writeOutput } from '../../input/files.ts';
import { type ConnectionFlags, withConnection, withControlClient } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { fields, json, printable, printableFile, write } from '../../shared/output.ts';
import { gainsFieldIfAny } from '../../shared/policy-gains.ts';
import { addPolicyStages, followStage, type RolloutFlags, rolloutOf, withRollout } from './policy-stages.ts';

/** Stays below the RPC message size limit. To propose a larger policy, use the broker's own policy file. */
const MAX_PROPOSAL_BYTES = 2 * 1024 * 1024;

/** UTF-8 keeps its byte-order mark and line endings, so that `content` in `--json` matches the hash. */
function textOf(content: Buffer): string {
  return isUtf8(content) ? content.toString('utf8') : decodeText(content, 'the policy');
}

interface HistoryFlags extends ConnectionFlags {
  readonly limit: number;
}

interface ShowFlags extends ConnectionFlags {
  readonly hash?: string;
  readonly out?: string;
}

interface ProposeFlags extends ConnectionFlags {
  readonly atOnce?: boolean;
  readonly reason: string;
}

interface ActivateFlags extends ConnectionFlags, RolloutFlags {
  readonly hash: string;
  readonly reason: string;
}

export function addPolicyVersions(policy: Command, context: CliContext): void {
  addHistory(policy, context);
  addShow(policy, context);
  addPropose(policy, context);
  addActivate(policy, context);
  addPolicyStages(policy, context);
}

function addHistory(policy: Command, context: CliContext): void {
  const command = policy
    .command('history')
    .description('List policy activations from the audit log, newest first. For operators.')
    .option('--limit <n>', 'maximum number of activations, 1 to 1000', positiveInteger, 50)
    .addHelpText('after', '\nExample:\n  lastmile policy history\n')
    .action(async (flags: HistoryFlags) => {
      const { activations, policyHash } = await withControlClient(context, flags, (client) =>
        client.admin('ListPolicies', { limit: flags.limit }),
      );
      if (flags.json === true) {
        await write(context.stdout, json({ policyHash, activations }));
        return;
      }
      for (const activation of activations) {
        const text = fields([
          ['policy', activation.policyHash],
          ['since', activation.at],
          ['by', activation.by === '' ? 'the policy file' : activation.by],
          ['way', activation.way],
          ['rules', activation.rules],
          ['log entry', activation.leafIndex],
          ['kept', activation.isKept ? '' : 'no: its text is no longer stored'],
        ]);
        const lines = activation.differences.map((line) => `  ${printable(line)}\n`).join('');
        await write(context.stdout, `${text}${lines}\n`);
      }
    });
  withConnection(command, context);
}

function addShow(policy: Command, context: CliContext): void {
  const command = policy
    .command('show')
    .description('Print the exact text of the active policy or an earlier one. For operators.')
    .option(
      '--hash <sha256:hex>',
      'policy hash, from `policy history` or an audit entry (default: the active policy)',
    )
    .option('--out <file>', 'output file (default: standard output)')
    .addHelpText('after', '\nExample:\n  lastmile policy show --out policy.active.yaml\n')
    .action(async (flags: ShowFlags) => {
      const { policyHash, content, inForce } = await withControlClient(context, flags, (client) =>
        client.admin('GetPolicy', { policyHash: flags.hash ?? '' }),
      );
      if (flags.json === true)
        await write(context.stdout, json({ policyHash, inForce, content: textOf(content) }));
      if (flags.out !== undefined) await writeOutput(context, flags.out, [content]);
      else if (flags.json !== true) await write(context.stdout, printableFile(textOf(content)));
    });
  withConnection(command, context);
}

function addPropose(policy: Command, context: CliContext): void {
  const command = policy
    .command('propose')
    .argument(
      '[file]',
      "policy file of at most 2 MiB (default: the broker's policy file, or that of a Kubernetes overlay)",
    )
    .description(
      'Propose a new policy, to be activated later by its hash. If the active policy has `governance`, this requests approval. In a cluster it also distributes the policy to all brokers, with or without `governance`. For operators.',
    )
    .requiredOption('--reason <text>', 'reason to record in the audit log')
    .option('--at-once', 'in a cluster, request approval to activate without a staged rollout')
    .addHelpText(
      'after',
      '\nExample:\n  lastmile policy propose policy.yaml --reason "CHG-7: settlements need two people"\n',
    )
    .action(async (file: string | undefined, flags: ProposeFlags) => {
      const content = await proposedContent(context, flags, file);
      if (file !== undefined && content.length === 0) throw new CliError(EXIT.usage, `\`${file}\` is empty`);
      const atOnce = flags.atOnce === true;
      const proposed = await withControlClient(context, flags, (client) =>
        client.admin('ProposePolicy', { content, reason: flags.reason, ...(atOnce ? { atOnce } : {}) }),
      );
      const { policyHash, approval, approved, differences, possibleGain, log } = proposed;
      if (flags.json === true) {
        await write(
          context.stdout,
          json({
            policyHash,
            approval,
            approved,
            differences,
            ...(possibleGain ? { possibleGain } : {}),
            log,
            changed: true,
          }),
        );
        return;
      }
      await write(context.stdout, proposalText(proposed, atOnce));
    });
  withConnection(command, context);
}

/** Empty content selects the broker's own file, which lags behind an overlay's. */
async function proposedContent(
  context: CliContext,
  flags: ConnectionFlags,
  file: string | undefined,
): Promise<Buffer> {
  if (file !== undefined) return readFileBytes(context, file, MAX_PROPOSAL_BYTES);
  const { overlayPolicy } = await import('./overlay-policy.ts');
  return (await overlayPolicy(context, flags))?.content ?? Buffer.alloc(0);
}

export function proposalText(proposed: Proposal, atOnce = false): string {
  const { policyHash, approval, approved, differences, possibleGain, log } = proposed;
  const next = activationCommand(proposed, atOnce);
  const text = fields([
    ['policy', policyHash],
    ['approval', approval],
    ['may grant', possibleGain],
    ['next', `${approved ? '' : 'when it is approved: '}${next}`],
    ['log entry', log?.leafIndex],
  ]);
  const lines = differences.map((line) => `  ${printable(line)}\n`).join('');
  return `${text}${lines}`;
}

/** `minRequests` is set if the proposal is for a staged rollout that needs no traffic. */
export type Proposal = ProposePolicyResponse__Output & { readonly minRequests?: 0 };

function activationCommand({ policyHash, possibleGain, minRequests }: Proposal, atOnce: boolean): string {
  if (!possibleGain) return lastmileLine`policy activate --hash ${policyHash} --reason '…'`;
  if (atOnce) return lastmileLine`policy activate --hash ${policyHash} --at-once --reason '…'`;
  if (minRequests === 0)
    return lastmileLine`policy activate --hash ${policyHash} --stage 1,all --hold 10m --min-requests 0 --reason '…'`;
  return lastmileLine`policy activate --hash ${policyHash} --stage 1,all --hold 10m --reason '…'`;
}

function addActivate(policy: Command, context: CliContext): void {
  const command = policy
    .command('activate')
    .description(
      "Activate an earlier policy or an approved proposal. Also writes it to the broker's policy file. In a cluster, it applies to all brokers: immediately if it grants no new access, otherwise through a staged rollout. For operators.",
    )
    .requiredOption('--hash <sha256:hex>', 'policy hash, from `policy history` or `policy propose`')
    .requiredOption('--reason <text>', 'reason to record in the audit log')
    .addHelpText(
      'after',
      '\nExample:\n  lastmile policy activate --hash sha256:HEX --reason "INC-12: the new rules refuse settlements"\n',
    )
    .action(async (flags: ActivateFlags) => {
      const request = { policyHash: flags.hash, reason: flags.reason, ...rolloutOf(flags) };
      const { overlayPolicy, recordActivation, restoreInOverlay } = await import('./overlay-policy.ts');
      const overlay = await overlayPolicy(context, flags);
      if (overlay?.isFileAuthoritative && !overlay.recoveryHold) {
        return restoreInOverlay(context, flags, overlay);
      }
      // Starting a rollout does not activate the policy, so do not report cluster confirmations for it.
      const callContext = request.stages ? { ...context, onConfirmation: () => undefined } : context;
      const { policyHash, stage, gains, unchanged, log } = await withControlClient(
        callContext,
        flags,
        (client) => client.admin('ActivatePolicy', request),
      );
      if (stage) {
        await followStage(context, flags, stage, flags.detach !== true, {
          gains: gains ?? undefined,
          changed: true,
        });
      }
      if (overlay) await recordActivation(context, flags, overlay);
      if (stage) return;
      const text = fields([['policy', policyHash], ['log entry', log?.leafIndex], gainsFieldIfAny(gains)]);
      await write(
        context.stdout,
        flags.json === true ? json({ policyHash, log, ...(gains && { gains }), changed: !unchanged }) : text,
      );
    });
  withConnection(withRollout(command), context);
}
