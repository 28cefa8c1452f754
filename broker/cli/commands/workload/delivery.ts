/** Takes a policy that a command has edited to the broker: through the API, or through the file where the API cannot. */

import { lastmile, lastmileLine } from '../../../base/command-hint.ts';
import { LastmileError } from '../../../client/transport/errors.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { policyHash, readPolicyFile } from '../../../server/policy/history.ts';
import { isStoredPolicy } from '../../broker-files/deployment.ts';
import { applyCommand } from '../../broker-files/overlay.ts';
import { updatePolicyFile } from '../../broker-files/policy-copy.ts';
import { asAuthor, replaceUnchanged } from '../../broker-files/policy-edit.ts';
import { refusedEditText } from '../../input/policy-file.ts';
import {
  MAX_PROPOSAL_BYTES,
  type Proposal,
  proposeInCluster,
  proposeToActivate,
} from '../policy/proposal.ts';
import type { Instance } from './instance.ts';

interface Edited {
  readonly content: Buffer;
  /** The ids of the rules whose quorums it weakens. */
  readonly weakened: () => readonly string[];
}

export interface Rollout {
  /** Activates the change in a cluster, where it is otherwise only proposed. */
  readonly atOnce?: boolean | undefined;
}

/** Returns the proposal if it still needs votes, or its rollout in a cluster. */
export async function deliver(
  instance: Instance,
  edited: Edited,
  reason: string,
  { atOnce = false }: Rollout = {},
): Promise<Proposal | undefined> {
  const { client, context, activePolicy, isCluster, platform, mustPropose } = instance;
  const { content } = edited;
  if (await needsFile(instance, content)) return await writeDraft(instance, edited);
  if (content.equals(activePolicy)) return undefined;
  const request = { content, reason, base: policyHash(activePolicy) };
  const explain = (error: unknown) => explainRefusal(instance, content, error);
  if (isCluster && !atOnce) {
    return proposeInCluster(client, request, platform.governance !== undefined).catch(explain);
  }
  const proposal = await proposeToActivate(client, { ...request, atOnce: isCluster }).catch(explain);
  if (proposal === undefined) return undefined;
  if (!proposal.approved) {
    if (!mustPropose) instance.awaited.add(proposal.approval);
    return { ...proposal, ...(isCluster && { atOnce: true }) };
  }
  const activation = { policyHash: proposal.policyHash, reason, atOnce: isCluster };
  const { warning } = await client.admin('ActivatePolicy', activation);
  if (warning) context.warn?.(warning);
  await updatePolicyFile(instance, instance, content);
  return undefined;
}

/** The broker's errors cite lines of the draft as if they were those of its policy file. */
async function explainRefusal({ client }: Instance, content: Buffer, cause: unknown): Promise<never> {
  if (!(cause instanceof LastmileError) || cause.reason !== 'REQUEST_INVALID') throw cause;
  const checked = await client.admin('CheckPolicy', { content }).catch(() => undefined);
  if (!checked?.issues.length) throw cause;
  const issues = checked.issues.map((issue) => ({
    ...issue,
    expected: issue.expected || undefined,
    nearest: issue.nearest || undefined,
  }));
  throw new CliError(EXIT.failed, refusedEditText('the policy', issues), {
    advice: `to make the change by hand, edit the output of ${lastmile`policy show --out next.yaml`}, and run ${lastmile`policy apply next.yaml --reason '…'`}`,
    cause,
  });
}

/** True for a policy that is too large to send, or that must reach a single broker together with its overlay's settings. */
async function needsFile(instance: Instance, content: Buffer): Promise<boolean> {
  const { client, mustPropose, remote, overlay, policy, activePolicy, steps } = instance;
  if (mustPropose || remote) return false;
  if (content.length > MAX_PROPOSAL_BYTES) return true;
  if (!policy.equals(activePolicy)) return true;
  if (overlay === undefined || steps.size === 0) return false;
  return (await client.admin('CheckPolicy', { content })).issues.length > 0;
}

async function writeDraft(instance: Instance, { content, weakened }: Edited): Promise<undefined> {
  const { client, config, overlay, policy, activePolicy, steps } = instance;
  const file = config.policy;
  const rules = weakened();
  // The broker takes a changed file as an override of the votes.
  if (rules.length > 0) {
    throw new CliError(
      EXIT.failed,
      `the change needs the votes of ${rules.join(', ')}, which an edit of ${file} would skip, so the policy is unchanged`,
      {
        advice: `deploy the pending changes, or send those of the policy with ${lastmile`policy apply ${file} --reason '…'`}; then repeat this command`,
      },
    );
  }
  const current = await readPolicyFile(file);
  const isLagging = !current.equals(policy) && (await isStoredPolicy(client, current));
  await asAuthor(instance, { before: policy, after: content }, () =>
    replaceUnchanged(file, isLagging ? current : policy, content),
  );
  if (content.equals(activePolicy)) return;
  steps.add(overlay ? applyCommand(overlay) : lastmileLine`policy reload`);
}
