/** Defines `lastmile policy history`, `show` and `propose`, which manage policy versions. */

import type { Command } from 'commander';
import { authorText } from '../../../audit/entry/policy-author.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { commandName, lastmile, lastmileLine } from '../../../common/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { decodeForEditing } from '../../../common/text/decode.ts';
import type { PolicyActivation__Output } from '../../../proto/gen/lastmile/v1/PolicyActivation.ts';
import type { ProposePolicyResponse__Output } from '../../../proto/gen/lastmile/v1/ProposePolicyResponse.ts';
import { positiveInteger } from '../../input/arguments.ts';
import { readFileBytes } from '../../input/files.ts';
import { CONTROL } from '../../runner/connections.ts';
import { commandsOf, type Input } from '../../runner/runner.ts';
import { OUT, REASON } from '../../shared/common-options.ts';
import type { ConnectionFlags } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import type { Omission } from '../../shared/omissions.ts';
import { fields, printable, printableFile } from '../../shared/output.ts';
import { readStoredPolicy } from '../../shared/stored-policy.ts';
import { addActivate } from './policy-activate.ts';
import { addPolicyStages } from './policy-stages.ts';

/** Stays below the RPC message size limit. To propose a larger policy, use the broker's own policy file. */
const MAX_PROPOSAL_BYTES = 2 * 1024 * 1024;
const MAX_ACTIVATIONS = 1000;

/** UTF-8 keeps its byte-order mark and line endings, so that `content` in `--json` matches the hash. */
function textOf(content: Buffer): string {
  return decodeForEditing(content, 'the policy');
}

export function addPolicyVersions(policy: Command, context: CliContext): void {
  addHistory(policy, context);
  addShow(policy, context);
  addPropose(policy, context);
  addActivate(policy, context);
  addPolicyStages(policy, context);
}

function addHistory(policy: Command, context: CliContext): void {
  commandsOf(policy, context)('history', {
    description: 'List policy activations from the audit log, newest first. For auditors and operators.',
    options: {
      '--limit <n>': {
        help: `maximum number of activations, 1 to ${MAX_ACTIVATIONS}`,
        parse: positiveInteger,
        default: 50,
      },
    },
    examples: ['lastmile policy history'],
    connection: CONTROL,
    run: (client, { flags: { limit } }) => client.admin('ListPolicies', { limit }),
    text: ({ activations }) => activations.map(activationText),
    json: ({ policyHash, activations }) => ({ policyHash, activations }),
    omissions: ({ activations }, { flags }) => [
      ...olderActivations(activations, flags.limit),
      {
        what: 'lines of large changes',
        count: activations.reduce((sum, one) => sum + one.omittedDifferences, 0),
        advice: `${commandName('policy diff')} compares two versions in full`,
      },
    ],
  });
}

function olderActivations(listed: readonly PolicyActivation__Output[], limit: number): Omission[] {
  // Only the first policy replaced no other.
  if (listed.at(-1)?.before === '') return [];
  const what = 'older activations';
  if (listed.length >= MAX_ACTIVATIONS) return [{ what }];
  return listed.length < limit ? [] : [{ what, advice: 'raise --limit' }];
}

function activationText(activation: PolicyActivation__Output): string {
  const text = fields([
    ['policy', activation.policyHash],
    ['since', activation.at],
    [activation.isAnnounced ? 'announced by' : 'by', authorText(activation)],
    ['way', activation.way],
    ['rules', activation.rules],
    ['log entry', activation.leafIndex],
    ['kept', activation.isKept ? '' : 'no: its text is no longer stored'],
  ]);
  const lines = activation.differences.map((line) => `  ${printable(line)}\n`).join('');
  return `${text}${lines}\n`;
}

function addShow(policy: Command, context: CliContext): void {
  commandsOf(policy, context)('show', {
    description: 'Print the exact text of the active policy or an earlier one. For auditors and operators.',
    options: {
      '--hash <sha256:hex>':
        'policy hash, from `policy history` or an audit entry (default: the active policy)',
      ...OUT,
    },
    examples: ['lastmile policy show --out policy.active.yaml'],
    connection: CONTROL,
    async run(client, { flags }) {
      const stored = await readStoredPolicy(client, flags.hash ?? '');
      if (stored === undefined) {
        throw new CliError(EXIT.failed, 'this broker does not store a policy with this hash', {
          advice: `${lastmile`policy history`} lists the hashes; in a cluster, another member may have the text`,
        });
      }
      // Only `--json` says whether the policy is active.
      if (stored.inForce !== undefined || flags.json !== true) return stored;
      const active = await readStoredPolicy(client, '');
      return { ...stored, inForce: active?.policyHash === stored.policyHash };
    },
    data: ({ content }, { flags }) => (flags.out === undefined ? printableFile(textOf(content)) : content),
    json: ({ policyHash, inForce, content }) => ({ policyHash, inForce, content: textOf(content) }),
  });
}

function addPropose(policy: Command, context: CliContext): void {
  commandsOf(policy, context)('propose', {
    description:
      'Propose a new policy, to be activated later by its hash. If the active policy has `governance`, this requests approval. In a cluster it also distributes the policy to all brokers, with or without `governance`. For operators.',
    arguments: {
      '[file]':
        "policy file of at most 2 MiB (default: the broker's policy file, or that of a Kubernetes overlay)",
    },
    options: {
      ...REASON,
      '--at-once': 'in a cluster, request approval to activate without a staged rollout',
    },
    examples: ['lastmile policy propose policy.yaml --reason "CHG-7: settlements need two people"'],
    connection: CONTROL,
    async prepare({ args: { file } }) {
      if (file === undefined) return undefined;
      const content = await readFileBytes(context, file, MAX_PROPOSAL_BYTES);
      if (content.length === 0) throw new CliError(EXIT.usage, `\`${file}\` is empty`);
      return content;
    },
    async run(client, input) {
      const { reason, atOnce } = input.flags;
      const content = input.prepared ?? (await defaultContent(client, input));
      return client.admin('ProposePolicy', { content, reason, ...(atOnce && { atOnce }) });
    },
    text: (proposed, { flags }) => proposalText(proposed, flags.atOnce),
    json: ({ policyHash, approval, approved, differences, possibleGain, log }) => ({
      policyHash,
      approval,
      approved,
      differences,
      ...(possibleGain && { possibleGain }),
      log,
      changed: true,
    }),
  });
}

/** Empty content selects the broker's own file, which lags behind an overlay's. */
async function defaultContent(
  client: ControlClient,
  input: Input<unknown, ConnectionFlags>,
): Promise<Buffer> {
  const { overlayPolicy } = await import('./overlay-policy.ts');
  return (await overlayPolicy(client, input))?.content ?? Buffer.alloc(0);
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
