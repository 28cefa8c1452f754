/** Proposes a policy, chooses its rollout in a cluster, and says how to activate it. */

import { lastmileLine } from '../../../base/command-hint.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import type { ProposePolicyRequest } from '../../../proto/gen/lastmile/v1/ProposePolicyRequest.ts';
import type { ProposePolicyResponse__Output } from '../../../proto/gen/lastmile/v1/ProposePolicyResponse.ts';
import type { QueryResponse__Output } from '../../../proto/gen/lastmile/v1/QueryResponse.ts';
import { fields, printable } from '../../shared/output.ts';
import { HOLD_SECONDS, MIN_REQUESTS, rolloutOf } from './policy-stages.ts';

/** Stays below the RPC message size limit. To propose a larger policy, use the broker's own policy file. */
export const MAX_PROPOSAL_BYTES: number = 2 * 1024 * 1024;

/** The broker compares a large policy for many seconds, and times out after a minute. */
export const CHANGE_TIMEOUT_SECONDS = 90;

/** `minRequests` is set if the proposal is for a staged rollout that needs no traffic, and `atOnce` if it is for none. */
export type Proposal = ProposePolicyResponse__Output & { readonly minRequests?: 0; readonly atOnce?: true };

interface ProposalRequest {
  readonly content: Buffer;
  /** The hash of the policy that `content` was made from. */
  readonly base: string;
  readonly reason: string;
}

/**
 * Proposes a change so that its staged rollout also completes in a quiet cluster. A rollout without a traffic minimum
 * counts as immediate, so it asks more of the approvers. Under `governance`, the minimum is therefore waived only if
 * recent traffic would not have met it.
 */
export async function proposeInCluster(
  client: ControlClient,
  request: ProposalRequest,
  isGoverned: boolean,
): Promise<Proposal> {
  if (isGoverned && !isQuiet(await recentUses(client))) return propose(client, request);
  return { ...(await propose(client, { ...request, atOnce: true })), minRequests: 0 };
}

/** A cluster's confirmation of the proposal would read as if the policy were active, so it is not reported. */
async function propose(client: ControlClient, request: ProposePolicyRequest): Promise<Proposal> {
  const { onConfirmation } = client;
  client.onConfirmation = undefined;
  try {
    return await client.admin('ProposePolicy', request);
  } finally {
    client.onConfirmation = onConfirmation;
  }
}

/** Returns undefined if the same policy has just become active, as through the file watcher. */
export async function proposeToActivate(
  client: ControlClient,
  request: ProposalRequest & { readonly atOnce: boolean; readonly forOverride?: boolean },
): Promise<Proposal | undefined> {
  try {
    return await propose(client, request);
  } catch (error) {
    const active = await client.admin('GetPolicy', {}).catch(() => undefined);
    if (active?.content.equals(request.content)) return undefined;
    throw error;
  }
}

/** Returns the rollout that `proposeInCluster` suggests. A cluster of one member has no broker to compare a stage with. */
export async function defaultRollout(
  client: ControlClient,
  isGoverned: boolean,
): Promise<ReturnType<typeof rolloutOf>> {
  const uses = await recentUses(client);
  if (uses?.otherOrigins.length === 0 && !uses.scoped) return { atOnce: true };
  return rolloutOf({ stage: [1], minRequests: isGoverned && !isQuiet(uses) ? MIN_REQUESTS : 0 });
}

function recentUses(client: ControlClient): Promise<QueryResponse__Output | undefined> {
  const since = new Date(Date.now() - HOLD_SECONDS * 1000).toISOString();
  return client.audit('Query', { kind: 'key-use', since, limit: MIN_REQUESTS }).catch(() => undefined);
}

/** False if the caller cannot search the whole period, which keeps the stricter rollout. */
function isQuiet(page: QueryResponse__Output | undefined): boolean {
  if (page === undefined || page.scoped || page.continueBefore !== 0) return false;
  return page.entries.length < MIN_REQUESTS;
}

export function proposalText(proposed: Proposal, atOnce: boolean = proposed.atOnce === true): string {
  const { policyHash, approval, approved, differences, possibleGain, log } = proposed;
  const next = activationCommand(proposed, atOnce);
  const text = fields([
    ['policy', policyHash],
    ['approval', approval],
    weakenedField(proposed),
    ['may grant', possibleGain],
    ['next', `${approved ? '' : 'when it is approved: '}${next}`],
    ['log entry', log?.leafIndex],
  ]);
  return `${text}${differencesText(differences)}`;
}

/** Describes a proposal that the same command goes on to activate. */
export function changeText(proposed: Proposal): string {
  return `changes:\n${differencesText(proposed.differences)}${fields([weakenedField(proposed)])}`;
}

function weakenedField({ weakened }: Proposal): readonly [string, readonly string[]] {
  const lines = weakened.flatMap(({ rule, needs, reasons }) => [
    `the quorum of ${rule} (${needs}), because:`,
    ...reasons.map((reason) => `  ${reason}`),
  ]);
  return ['weakens', lines];
}

export function differencesText(differences: readonly string[]): string {
  return differences.map((line) => `  ${printable(line)}\n`).join('');
}

function activationCommand({ policyHash, possibleGain, minRequests }: Proposal, atOnce: boolean): string {
  if (!possibleGain) return lastmileLine`policy activate --hash ${policyHash} --reason '…'`;
  if (atOnce) return lastmileLine`policy activate --hash ${policyHash} --at-once --reason '…'`;
  if (minRequests === 0)
    return lastmileLine`policy activate --hash ${policyHash} --stage 1,all --hold 10m --min-requests 0 --reason '…'`;
  return lastmileLine`policy activate --hash ${policyHash} --stage 1,all --hold 10m --reason '…'`;
}
