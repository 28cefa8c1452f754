/** Builds the approval request for a change of membership under `governance`, and verifies its votes at every broker. */

import type { ApprovalPolicy } from '../../../policy/quorum.ts';
import { type ChangeRequest, shownContent } from '../../approvals/governed-change.ts';
import { canonicalize } from '../../audit/entry/canonical.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { asPort } from '../../state/sqlite/port.ts';
import { ActivationRows } from '../../state/tables/activation-rows.ts';
import type { MembershipChange } from '../../state/tables/member-rows.ts';
import { PolicyCursorRows } from '../../state/tables/policy-cursor-rows.ts';
import { PolicyRows } from '../../state/tables/policy-rows.ts';
import { checkShownApproval } from '../policy/cluster/approval-check.ts';
import { ActivationChain } from '../policy/cluster/chain.ts';
import { activatedText } from '../policy/cluster/policy-compression.ts';

/** Returns a policy from this broker's own history. */
export type OwnText = (hash: string) => Promise<Uint8Array | undefined>;

const OPERATIONS = { add: 'Admin.AddClusterMember', remove: 'Admin.RemoveClusterMember' } as const;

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
  return checkShownApproval(policy, change.approval, () => membershipRequest(change, cluster));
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
export function membershipRequest(change: MembershipChange, cluster: string): ChangeRequest {
  const { action, origin, publicKey, replaces, firstList, by, why } = change;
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
  return { requester: by, operation: OPERATIONS[action], content: shownContent('membership', text), why };
}
