/** Defines `lastmile policy activate`, which activates a stored policy at once or in stages. */

import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import type { Command } from 'commander';
import { lastmile } from '../../../base/command-hint.ts';
import { messageOf } from '../../../base/unknown.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import type { ActivatePolicyRequest } from '../../../proto/gen/lastmile/v1/ActivatePolicyRequest.ts';
import { deploymentFromReport } from '../../broker-files/deployment.ts';
import { updatePolicyFile } from '../../broker-files/policy-copy.ts';
import { ANSWER, type Answer } from '../../runner/answer.ts';
import { CONTROL } from '../../runner/connections.ts';
import { commandsOf, type Input } from '../../runner/runner.ts';
import { REASON } from '../../shared/common-options.ts';
import type { ConnectionFlags } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import type { FlagsOf } from '../../shared/options.ts';
import { fields } from '../../shared/output.ts';
import { gainsFieldIfAny } from '../../shared/policy-gains.ts';
import { ROLLOUT_OPTIONS, requireCompleted, rolloutOf, stageText, waitForRollout } from './policy-stages.ts';
import { CHANGE_TIMEOUT_SECONDS } from './proposal.ts';
import { refuseRestoredAccess } from './rollback-check.ts';

type ActivationInput = Input<unknown, FlagsOf<typeof ROLLOUT_OPTIONS> & ConnectionFlags>;

interface Activation extends Answer {
  readonly json: object;
  /** False while a staged rollout runs, and if it rolled back. */
  readonly isActive: boolean;
}

export function addActivate(policy: Command, context: CliContext): void {
  commandsOf(policy, context)('activate', {
    description:
      'Activate an earlier policy or a proposal. Also writes it to the policy file, if that is writable. In a cluster, it applies to all brokers: immediately if it grants no new access, otherwise through a staged rollout. For operators.',
    options: {
      '--hash <sha256:hex>': {
        help: 'policy hash, from `policy history` or `policy propose`',
        required: true,
      },
      ...REASON,
      ...ROLLOUT_OPTIONS,
    },
    examples: [
      'lastmile policy activate --hash sha256:HEX --reason "INC-12: the new rules refuse settlements"',
    ],
    connection: CONTROL,
    timeoutSeconds: CHANGE_TIMEOUT_SECONDS,
    prepare: ({ flags }) => ({ policyHash: flags.hash, reason: flags.reason, ...rolloutOf(flags) }),
    async run(client, input): Promise<Answer> {
      await refuseRestoredAccess(client, input.flags.hash);
      return await activate(client, input.prepared, input);
    },
    ...ANSWER,
  });
}

/** Waits for a staged rollout unless `--detach` is given, and then updates the instance's policy file. */
export async function activate(
  client: ControlClient,
  request: ActivatePolicyRequest,
  input: ActivationInput,
): Promise<Activation> {
  const { context, flags, say } = input;
  // Starting a rollout does not activate the policy, so do not report cluster confirmations for it.
  if (request.stages) client.onConfirmation = undefined;
  const activated = await client.admin('ActivatePolicy', request);
  const { policyHash, stage: started, gains, unchanged, warning, log } = activated;
  if (warning) context.warn?.(warning);
  if (!started) {
    await updateInstance(client, input, policyHash);
    const text = fields([['policy', policyHash], ['log entry', log?.leafIndex], gainsFieldIfAny(gains)]);
    const json = { policyHash, log, ...(gains && { gains }), changed: !unchanged };
    return { text: () => text, json, isActive: true };
  }
  await say(fields([gainsFieldIfAny(gains)]));
  const ended = flags.detach ? undefined : await waitForRollout(context, client, started);
  const stage = ended ?? started;
  const isActive = stage.state === 'completed';
  if (isActive || flags.detach) await updateInstance(client, input, policyHash, !isActive);
  return {
    text: () => stageText(stage),
    json: { stage, ...(gains && { gains }), changed: true },
    verdict: () => ended && requireCompleted(ended),
    isActive,
  };
}

/** The change has been made, so a failure only warns. */
async function updateInstance(
  client: ControlClient,
  { context, flags }: ActivationInput,
  policyHash: string,
  isStaged = false,
): Promise<void> {
  if (!existsSync(resolve(context.cwd, flags.instance, 'lastmile.yaml'))) return;
  try {
    const { content, files } = await client.admin('GetPolicy', { policyHash });
    const deployment = await deploymentFromReport(context, flags.instance, files);
    if (!isStaged) return await updatePolicyFile({ client, context }, deployment, content);
    const update = lastmile`policy show --out ${deployment.config.policy}`;
    if (deployment.overlay) context.warn?.(`when the rollout completes, run ${update}`);
  } catch (error) {
    context.warn?.(`cannot check that the instance's policy file is current: ${messageOf(error)}`);
  }
}
