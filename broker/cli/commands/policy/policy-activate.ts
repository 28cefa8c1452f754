/** Defines `lastmile policy activate`, which activates a stored policy at once, in stages or through an overlay. */

import type { Command } from 'commander';
import type { ControlClient } from '../../../client/control-client.ts';
import { lastmile } from '../../../common/command-hint.ts';
import type { ActivatePolicyRequest } from '../../../proto/gen/lastmile/v1/ActivatePolicyRequest.ts';
import type { PolicyStage__Output } from '../../../proto/gen/lastmile/v1/PolicyStage.ts';
import { ANSWER, type Answer } from '../../runner/answer.ts';
import { CONTROL } from '../../runner/connections.ts';
import { commandsOf, type Input } from '../../runner/runner.ts';
import { REASON } from '../../shared/common-options.ts';
import type { CliContext } from '../../shared/context.ts';
import type { FlagsOf } from '../../shared/options.ts';
import { fields } from '../../shared/output.ts';
import { gainsFieldIfAny } from '../../shared/policy-gains.ts';
import { ROLLOUT_OPTIONS, requireCompleted, rolloutOf, stageText, waitForRollout } from './policy-stages.ts';

interface Activation extends Answer {
  /** The staged rollout, if the command waited for its end. */
  readonly ended?: PolicyStage__Output | undefined;
}

export function addActivate(policy: Command, context: CliContext): void {
  commandsOf(policy, context)('activate', {
    description:
      "Activate an earlier policy or an approved proposal. Also writes it to the broker's policy file. In a cluster, it applies to all brokers: immediately if it grants no new access, otherwise through a staged rollout. For operators.",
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
    prepare: ({ flags }) => ({ policyHash: flags.hash, reason: flags.reason, ...rolloutOf(flags) }),
    async run(client, input): Promise<Answer> {
      const { hash, detach } = input.flags;
      const { overlayPolicy, recordInOverlay, restoreInOverlay } = await import('./overlay-policy.ts');
      const overlay = await overlayPolicy(client, input);
      if (overlay?.isFileAuthoritative && !overlay.recoveryHold) {
        return restoreInOverlay(context, client, hash, overlay);
      }
      const activation = await activate(client, input.prepared, input);
      if (overlay === undefined) return activation;
      if (activation.ended && activation.ended.state !== 'completed') return activation;
      const update = lastmile`policy show --out ${overlay.file}`;
      if (detach) context.warn?.(`when the rollout completes, run ${update}`);
      else await recordInOverlay(context, client, overlay.file, hash);
      return activation;
    },
    ...ANSWER,
  });
}

async function activate(
  client: ControlClient,
  request: ActivatePolicyRequest,
  { context, flags, say }: Input<unknown, FlagsOf<typeof ROLLOUT_OPTIONS>>,
): Promise<Activation> {
  // Starting a rollout does not activate the policy, so do not report cluster confirmations for it.
  if (request.stages) client.onConfirmation = undefined;
  const { policyHash, stage: started, gains, unchanged, log } = await client.admin('ActivatePolicy', request);
  if (!started) {
    const text = fields([['policy', policyHash], ['log entry', log?.leafIndex], gainsFieldIfAny(gains)]);
    return { text: () => text, json: { policyHash, log, ...(gains && { gains }), changed: !unchanged } };
  }
  await say(fields([gainsFieldIfAny(gains)]));
  const ended = flags.detach ? undefined : await waitForRollout(context, client, started);
  const stage = ended ?? started;
  return {
    text: () => stageText(stage),
    json: { stage, ...(gains && { gains }), changed: true },
    verdict: () => ended && requireCompleted(ended),
    ended,
  };
}
