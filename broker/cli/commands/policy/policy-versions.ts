/** Defines `lastmile policy history` and `show`, which read policy versions. */

import type { Command } from 'commander';
import { authorText, overrideText } from '../../../audit/entry/policy-author.ts';
import { commandName, lastmile } from '../../../base/command-hint.ts';
import { decodeForEditing } from '../../../base/decode.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { Omission } from '../../../evidence/shared/omissions.ts';
import type { PolicyActivation__Output } from '../../../proto/gen/lastmile/v1/PolicyActivation.ts';
import { isInstancePolicy, recordBase } from '../../broker-files/file-base.ts';
import { reportCaughtUp } from '../../broker-files/policy-copy.ts';
import { positiveInteger } from '../../input/arguments.ts';
import { CONTROL } from '../../runner/connections.ts';
import { commandsOf } from '../../runner/runner.ts';
import { OUT } from '../../shared/common-options.ts';
import type { CliContext } from '../../shared/context.ts';
import { fields, printableFile } from '../../shared/output.ts';
import { readStoredPolicy } from '../../shared/stored-policy.ts';
import { differencesText } from './proposal.ts';

const MAX_ACTIVATIONS = 1000;

/** UTF-8 keeps its byte-order mark and line endings, so that `content` in `--json` matches the hash. */
function textOf(content: Buffer): string {
  return decodeForEditing(content, 'the policy');
}

export function addPolicyVersions(policy: Command, context: CliContext): void {
  addHistory(policy, context);
  addShow(policy, context);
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
  return listed.length < limit ? [] : [{ what, advice: 'raise --limit', isBeyondLimit: true }];
}

function activationText(activation: PolicyActivation__Output): string {
  const overridden = activation.isOverride ? activation.weakened : [];
  const text = fields([
    ['policy', activation.policyHash],
    ['since', activation.at],
    [activation.isAnnounced ? 'announced by' : 'by', authorText(activation) + overrideText(overridden)],
    ['reason', activation.reason],
    ['way', activation.way],
    ['rules', activation.rules],
    ['log entry', activation.leafIndex],
    ['kept', activation.isKept ? '' : 'no: its text is no longer stored'],
  ]);
  return `${text}${differencesText(activation.differences)}\n`;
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
      const needsActive = flags.hash !== undefined && (flags.json === true || flags.out !== undefined);
      const other = needsActive ? await readStoredPolicy(client, '') : undefined;
      const stored = await readStoredPolicy(client, flags.hash ?? '');
      if (stored === undefined) {
        throw new CliError(EXIT.failed, 'this broker does not store a policy with this hash', {
          advice: `${lastmile`policy history`} lists the hashes; in a cluster, another member may have the text`,
        });
      }
      return { ...stored, active: flags.hash === undefined ? stored : other, client };
    },
    data: ({ content }, { flags }) => (flags.out === undefined ? printableFile(textOf(content)) : content),
    json: ({ policyHash, active, content }) => ({
      policyHash,
      inForce: active?.policyHash === policyHash,
      content: textOf(content),
    }),
    async verdict({ active, client }, { flags: { out } }) {
      if (out === undefined) return;
      if (isInstancePolicy(context, out)) await reportCaughtUp(client);
      // Whoever asks for an earlier policy means to undo the changes up to the active one.
      if (active !== undefined) await recordBase(context, out, active.content);
    },
  });
}
