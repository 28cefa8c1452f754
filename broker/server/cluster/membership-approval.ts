/** Builds the approval request for a change of membership under `governance`, and verifies its votes at every broker. */

import { hash } from 'node:crypto';
import { governanceQuorum } from '../../../policy/decide/rule-quorum.ts';
import { type ApprovalPolicy, GOVERNANCE_RULE } from '../../../policy/quorum.ts';
import type { ApprovalContent } from '../../approvals/request/approval-request.ts';
import type { ApprovalRequirement } from '../../approvals/request/approval-requirement.ts';
import { canonicalize } from '../../audit/entry/canonical.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { asPort } from '../../state/sqlite/port.ts';
import { ActivationRows } from '../../state/tables/activation-rows.ts';
import type { MembershipChange } from '../../state/tables/member-rows.ts';
import { PolicyCursorRows } from '../../state/tables/policy-cursor-rows.ts';
import { PolicyRows } from '../../state/tables/policy-rows.ts';
import { checkGovernanceApproval } from '../policy/cluster/approval-check.ts';
import { ActivationChain } from '../policy/cluster/chain.ts';
import { activatedText } from '../policy/cluster/policy-compression.ts';

/** Returns a policy from this broker's own history. */
export type OwnText = (hash: string) => Promise<Uint8Array | undefined>;

const OPERATIONS = { add: 'Admin.AddClusterMember', remove: 'Admin.RemoveClusterMember' } as const;

/** Returns undefined if the policy has no `governance`. */
export function membershipRequirement(
  { governance }: ApprovalPolicy,
  change: MembershipChange,
  cluster: string,
): ApprovalRequirement | undefined {
  if (governance === undefined) return undefined;
  return {
    requester: change.by,
    operation: OPERATIONS[change.action],
    key: '',
    version: 0,
    algorithm: '',
    content: shownChange(change, cluster),
    allowance: { rule: GOVERNANCE_RULE, quorum: governanceQuorum(governance) },
    catalogEntry: '',
    why: change.why,
  };
}

/**
 * Implements `MembershipReview`. It keeps no list of used approvals: an origin is added once and removed once, so a
 * repeated change has no effect.
 */
export async function reviewMembershipChange(
  store: StateStore,
  change: MembershipChange,
  cluster: string,
  ownText?: OwnText,
): Promise<string | undefined> {
  const policy = await acceptedPolicy(store, ownText);
  if (policy === undefined) return "precedes the cluster's first policy";
  return checkMembershipApproval(policy, change, cluster);
}

/** Returns the problem, phrased to follow "the change", or undefined if there is none. */
export async function checkMembershipApproval(
  policy: ApprovalPolicy,
  change: MembershipChange,
  cluster: string,
): Promise<string | undefined> {
  try {
    return await checkGovernanceApproval(policy, change.approval, ({ requester, operation, content }) => {
      if (requester !== change.by || operation !== OPERATIONS[change.action]) return false;
      return canonicalize(content) === canonicalize(shownChange(change, cluster));
    });
  } catch (error) {
    // The sender chooses the fields. An error would make every broker retry its record forever.
    if (error instanceof TypeError || error instanceof SyntaxError) return 'has a malformed approval';
    throw error;
  }
}

/**
 * Returns the last policy in the replica whose activation this broker accepts, or undefined if the cluster has none. It
 * reads only the state, so it also works while a starting broker catches up. @throws if a policy cannot be read
 */
export async function acceptedPolicy(
  store: StateStore,
  ownText?: OwnText,
): Promise<ApprovalPolicy | undefined> {
  const activations = asPort(new ActivationRows(store));
  if ((await activations.number()) === 0) return undefined;
  // Only the broker's policy follower moves the cursor.
  const cursor = { number: () => new PolicyCursorRows(store).number(), put: () => undefined };
  const chain = await ActivationChain.open(activations, cursor, new PolicyRows(store).known().active);
  // A member that overwrites the shared text must not be able to block its own removal.
  chain.textOf = async (wanted) => (await ownText?.(wanted)) ?? activatedText(activations, wanted);
  const { active } = await chain.read();
  return chain.policy(active.hash);
}

/** Brokers of two releases compare this text, so it must not change. */
function shownChange(change: MembershipChange, cluster: string): ApprovalContent {
  const { action, origin, publicKey, replaces, firstList } = change;
  const text = canonicalize({
    action,
    cluster,
    member: origin,
    publicKey,
    ...(replaces !== undefined && { replaces: replaces.origin }),
    ...(firstList.length > 0 && {
      presentMembers: firstList.map((one) => ({ origin: one.origin, publicKey: one.publicKey })),
    }),
  });
  return { kind: 'shown', type: 'membership', text, sha256: hash('sha256', text, 'base64url') };
}
