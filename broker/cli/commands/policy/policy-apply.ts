/** Defines `lastmile policy apply`, and `policy propose`, which is its first step. */

import { accessSync, constants } from 'node:fs';
import type { Command } from 'commander';
import { lastmile, lastmileLine } from '../../../base/command-hint.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { withOverrideProof } from '../../../common/state-files/override-proof.ts';
import type { GetPolicyResponse__Output } from '../../../proto/gen/lastmile/v1/GetPolicyResponse.ts';
import { platformDocument } from '../../broker-files/deployment.ts';
import { readBase, recordBase, requireCurrent } from '../../broker-files/file-base.ts';
import { readFileBytes } from '../../input/files.ts';
import { WAIT_OPTION } from '../../input/request-options.ts';
import { ANSWER, type Answer } from '../../runner/answer.ts';
import { CONTROL } from '../../runner/connections.ts';
import { commandsOf, type Input } from '../../runner/runner.ts';
import { REASON } from '../../shared/common-options.ts';
import type { ConnectionFlags } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import type { FlagsOf } from '../../shared/options.ts';
import { readStoredPolicy } from '../../shared/stored-policy.ts';
import { votesText, waitForVotes } from '../../shared/votes.ts';
import { overlayPolicy } from './overlay-policy.ts';
import { activate } from './policy-activate.ts';
import { isInProgress, ROLLOUT_OPTIONS, rolloutOf } from './policy-stages.ts';
import {
  CHANGE_TIMEOUT_SECONDS,
  changeText,
  defaultRollout,
  MAX_PROPOSAL_BYTES,
  proposalText,
  proposeToActivate,
} from './proposal.ts';
import { outdatedReason } from './unrecorded-base.ts';

const APPLY_OPTIONS = {
  ...REASON,
  ...WAIT_OPTION,
  '--override': {
    help: "as root on a broker's host, skip the votes of the quorums that the change weakens; this is audited and notified",
    conflicts: ['waitForApproval'],
  },
  ...ROLLOUT_OPTIONS,
} as const;

type ApplyInput = Input<{ file: string }, FlagsOf<typeof APPLY_OPTIONS> & ConnectionFlags>;

/** The broker takes a stage as immediate if it is shorter than this. */
const LEAST_HOLD_SECONDS = 60;
const SHOW = lastmileLine`policy show --out FILE`;

export function addApply(policy: Command, context: CliContext): void {
  commandsOf(policy, context)('apply', {
    description:
      'Replace the active policy with a file. Shows the difference, asks for the votes that the change needs, and activates it. If votes are missing, repeat the command once they are cast. In a cluster, a change that may grant access is rolled out in stages. For operators.',
    arguments: { '<file>': 'policy file of at most 2 MiB' },
    options: APPLY_OPTIONS,
    examples: ['lastmile policy apply next.yaml --reason "CHG-7: settlements need two people"'],
    connection: CONTROL,
    timeoutSeconds: CHANGE_TIMEOUT_SECONDS,
    prepare({ args, flags }) {
      rolloutOf(flags);
      return readProposedFile(context, args.file);
    },
    run: (client, input) => applyPolicy(client, input, input.prepared),
    ...ANSWER,
  });
}

async function readProposedFile(context: CliContext, file: string): Promise<Buffer> {
  const content = await readFileBytes(context, file, MAX_PROPOSAL_BYTES);
  // The broker would read empty content as a request to use its own file.
  if (content.length === 0) throw new CliError(EXIT.usage, `\`${file}\` is empty`);
  return content;
}

async function applyPolicy(client: ControlClient, input: ApplyInput, content: Buffer): Promise<Answer> {
  const { context, flags, say } = input;
  const { file } = input.args;
  const { reason, waitForApproval } = flags;
  const active = await client.admin('GetPolicy', {});
  if (content.equals(active.content)) return await keepActive(client, input, active);
  const base = await readBase(context, file);
  requireCurrent(context, file, { base, active: active.content, content }, SHOW);
  if (base === undefined && !flags.override) await refuseOutdated(client, file, content, active);
  const isGoverned = platformDocument(active.content).governance !== undefined;
  const stateDirectory = flags.override ? overridableState(active, isGoverned) : undefined;

  const chosen = rolloutOf(flags);
  const isDefault = active.files?.isCluster === true && Object.keys(chosen).length === 0;
  const rollout = isDefault ? await defaultRollout(client, isGoverned) : chosen;
  const proposal = await proposeToActivate(client, {
    content,
    reason,
    base: active.policyHash,
    atOnce: isImmediate(rollout),
    forOverride: stateDirectory !== undefined,
  });
  if (proposal === undefined) return await keepActive(client, input, await client.admin('GetPolicy', {}));
  await recordBase(context, file, active.content);
  await say(changeText(proposal));
  if (proposal.approval !== '' && !proposal.approved) {
    await say(await votesText(client, proposal.approval));
    if (waitForApproval) await waitForVotes({ client, context }, proposal.approval, waitForApproval);
  }

  const change = { before: active.policyHash, after: proposal.policyHash };
  // Without stages, the broker activates a restrictive change at once, and even during another rollout.
  const isRestrictive = isDefault && proposal.possibleGain === '';
  const request = { policyHash: change.after, reason, ...(isRestrictive ? {} : rollout) };
  const send = (override?: string) => activate(client, { ...request, ...(override && { override }) }, input);
  const activation = await (stateDirectory ? withOverrideProof(stateDirectory, change, send) : send());
  if (activation.isActive) await recordBase(context, file, content);
  const { differences, weakened, approval } = proposal;
  const json = { policyHash: change.after, differences, weakened, approval, ...activation.json };
  return { ...activation, json };
}

async function refuseOutdated(
  client: ControlClient,
  file: string,
  content: Buffer,
  active: GetPolicyResponse__Output,
): Promise<void> {
  const reason = await outdatedReason(client, content, active);
  if (reason === undefined) return;
  throw new CliError(EXIT.failed, `${file} is outdated: ${reason}`, {
    advice: [
      `run \`${SHOW}\`, and make your edits there`,
      `to undo the change on purpose, first run ${lastmile`policy propose ${file} --reason '…'`}`,
    ],
  });
}

function isImmediate({ atOnce, stages }: ReturnType<typeof rolloutOf>): boolean {
  if (!stages) return atOnce === true;
  return stages.minRequests === 0 || Number(stages.holdSeconds) < LEAST_HOLD_SECONDS;
}

/** Asks the broker to activate nothing, because that would undo a change that somebody makes meanwhile. */
async function keepActive(
  client: ControlClient,
  { context, args }: ApplyInput,
  { policyHash, content, files }: GetPolicyResponse__Output,
): Promise<Answer> {
  // A canary reports the policy that it tries as the active one.
  const { stage } = files?.isCluster ? await client.admin('GetPolicyStage', {}) : { stage: null };
  if (stage && isInProgress(stage)) {
    throw new CliError(EXIT.failed, `a staged rollout of ${stage.policyHash} is in progress`, {
      advice: `follow it with ${lastmile`policy stage --watch`}`,
    });
  }
  await recordBase(context, args.file, content);
  return {
    json: { policyHash, differences: [], changed: false },
    text: () => `${policyHash} is already active\n`,
  };
}

/** Returns the directory for the proof of an override. @throws CliError before anything is proposed */
function overridableState({ files }: GetPolicyResponse__Output, isGoverned: boolean): string {
  if (isGoverned) {
    throw new CliError(EXIT.failed, '--override does not replace the votes of `governance`', {
      advice: 'if its approvers are lost, see docs/runbooks/approver-keys-lost.md',
    });
  }
  const directory = files?.stateDirectory ?? '';
  try {
    accessSync(directory, constants.W_OK);
    return directory;
  } catch (cause) {
    throw new CliError(EXIT.failed, `--override needs write access to the broker's state in ${directory}`, {
      advice: 'run the command as root on the host of the broker that you connect to',
      cause,
    });
  }
}

export function addPropose(policy: Command, context: CliContext): void {
  commandsOf(policy, context)('propose', {
    description:
      'Propose a new policy, to be activated later by its hash. This is the first step of `policy apply`, and asks for the votes that the change needs. For operators.',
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
    timeoutSeconds: CHANGE_TIMEOUT_SECONDS,
    prepare: ({ args: { file } }) => (file === undefined ? undefined : readProposedFile(context, file)),
    async run(client, input) {
      const { reason, atOnce } = input.flags;
      // Empty content selects the broker's own file, which lags behind an overlay's.
      const content = input.prepared ?? (await overlayPolicy(client, input))?.content ?? Buffer.alloc(0);
      const base = await checkedBase(client, input, content);
      return client.admin('ProposePolicy', { content, reason, ...base, ...(atOnce && { atOnce }) });
    },
    text: (proposed, { flags }) => proposalText(proposed, flags.atOnce),
    json: ({ policyHash, approval, approved, differences, weakened, possibleGain, log }) => ({
      policyHash,
      approval,
      approved,
      differences,
      weakened,
      ...(possibleGain && { possibleGain }),
      log,
      changed: true,
    }),
  });
}

/** Reads the active policy only for a file with a recorded base, because a proposer's role need not allow that. */
async function checkedBase(
  client: ControlClient,
  { context, args: { file } }: Input<{ file?: string | undefined }>,
  content: Buffer,
): Promise<{ base?: string }> {
  if (file === undefined) return {};
  const base = await readBase(context, file);
  const active = base && (await readStoredPolicy(client, ''));
  if (active === undefined) return {};
  requireCurrent(context, file, { base, active: active.content, content }, SHOW);
  return { base: active.policyHash };
}
