/**
 * Verifies the approvers' signatures on a governed change instead of trusting the broker that counted them. Only that
 * broker knows the freezes and the time of approval, so they and the waiting period are not rechecked.
 */

import { governanceQuorum } from '../../../../policy/decide/rule-quorum.ts';
import { type ApprovalPolicy, type ApproverKey, GOVERNANCE_RULE } from '../../../../policy/quorum.ts';
import type { ChangeRequest, Clearance } from '../../../approvals/governed-change.ts';
import {
  ActError,
  type ApprovalRequest,
  approvalId,
  parseApprovalRequest,
  type VoteSignature,
} from '../../../approvals/request/approval-request.ts';
import {
  type CastVote,
  countingVotes,
  meetsQuorum,
  tallySeats,
} from '../../../approvals/signatures/tally.ts';
import {
  passkeyOriginOf,
  type VerifiedVote,
  VoteFormatError,
  verifyVote,
} from '../../../approvals/signatures/vote-signature.ts';
import { canonicalize } from '../../../audit/entry/canonical.ts';
import type { Activation, ActivationApproval } from '../../../state/tables/activation-rows.ts';
import type { ApprovalStore } from '../../../state/tables/approval-rows.ts';
import { documentedRollout } from '../proposal.ts';

/** Returns the problem, phrased to follow "the activation", or undefined if there is none. */
export function checkActivationApproval(
  active: ApprovalPolicy,
  { hash, by, agreement }: Pick<Activation, 'hash' | 'by' | 'agreement'>,
): Promise<string | undefined> {
  const attachment = Buffer.from(agreement?.attached ?? '', 'base64');
  const change = { by, before: active.hash, after: hash };
  return checkGovernanceApproval(
    active,
    agreement,
    (act) => documentedRollout({ ...act, attachment }, change) !== undefined,
  );
}

/** Returns the problem, phrased to follow the name of the change, or undefined if there is none. */
export async function checkShownApproval(
  active: ApprovalPolicy,
  agreement: ActivationApproval | undefined,
  request: () => ChangeRequest,
): Promise<string | undefined> {
  const signed = ({ requester, operation, content }: ChangeRequest) =>
    canonicalize([requester, operation, content]);
  try {
    return await checkGovernanceApproval(active, agreement, (act) => signed(act) === signed(request()));
  } catch (error) {
    // The sender chooses the fields. An error would make every broker retry its record forever.
    if (error instanceof TypeError || error instanceof SyntaxError) return 'has a malformed approval';
    throw error;
  }
}

async function checkGovernanceApproval(
  active: ApprovalPolicy,
  agreement: ActivationApproval | undefined,
  isForChange: (act: ApprovalRequest) => boolean,
): Promise<string | undefined> {
  if (active.governance === undefined) return undefined;
  const quorum = governanceQuorum(active.governance);
  if (agreement === undefined) return 'has no approval, which `governance` requires';
  let act: ApprovalRequest;
  try {
    act = parseApprovalRequest(agreement.act);
  } catch (error) {
    if (error instanceof ActError) return `has an approval whose request ${error.message}`;
    throw error;
  }
  const isOfThis =
    approvalId(agreement.act) === agreement.id && act.rule === GOVERNANCE_RULE && isForChange(act);
  if (!isOfThis) return 'has an approval for a different change';
  const verified = await verifiedVotes(agreement);
  const context = { policy: active, isFrozen: () => false, isBrokerHeldKey: () => false };
  const counting = countingVotes([...verified.keys()], quorum, act, context, (vote) => verified.get(vote));
  if (meetsQuorum(counting, quorum, active)) return undefined;
  const { approvals, needed } = tallySeats(counting, quorum, active);
  return `has ${approvals} of the ${needed} signatures that \`governance\` requires`;
}

/** Returns an approval in the form that `checkGovernanceApproval` verifies. */
export async function signedApproval(
  rows: Pick<ApprovalStore, 'find' | 'votes'>,
  { approval }: Clearance,
): Promise<ActivationApproval | undefined> {
  if (approval === undefined) return undefined;
  const { id } = approval;
  const act = (await rows.find(id))?.act ?? '';
  const votes = await rows.votes([id]);
  return { id, act, votes: votes.map(({ approver, key, signature }) => ({ approver, key, signature })) };
}

async function verifiedVotes({
  act,
  votes,
}: ActivationApproval): Promise<ReadonlyMap<CastVote, VerifiedVote>> {
  const verified = new Map<CastVote, VerifiedVote>();
  for (const row of votes) {
    const key = JSON.parse(row.key) as ApproverKey;
    const signature = JSON.parse(row.signature) as VoteSignature;
    // Take the relying party from the signature, since another broker's approval pages may have a different host name.
    const page = passkeyOriginOf(signature);
    try {
      const party = page && { id: page.hostname, origins: [page.origin] };
      const verification = await verifyVote(signature, key, act, party);
      if (verification !== undefined)
        verified.set({ approver: row.approver, key, signature, leafIndex: 0 }, verification);
    } catch (error) {
      if (!(error instanceof VoteFormatError)) throw error;
    }
  }
  return verified;
}
