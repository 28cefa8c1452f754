/** Builds the approval request for a policy change, and recognises a stored one. */

import { hash } from 'node:crypto';
import type { PolicySet } from '../../../policy/decision.ts';
import { escapeHidden } from '../../../policy/names/display-text.ts';
import { GOVERNANCE_RULE } from '../../../policy/quorum.ts';
import {
  AT_ONCE,
  type ChangeApprovals,
  type ChangeRequest,
  type ChangeRequirement,
  changeHeading,
  NO_KEY,
  POLICY_ACTIVATE,
  shownContent,
} from '../../approvals/governed-change.ts';
import { contentProblem } from '../../approvals/request/approval-request.ts';
import type { PolicyReadResult } from './reader.ts';

/** Size limit as JSON. Longer text becomes an attachment to the approval request. */
const MAX_SHOWN_BYTES = 16 * 1024;
const MAX_ATTACHED_BYTES = 1024 * 1024;
const TOO_LONG = 'incomplete: this text is cut at 1 MiB, so compare the two policies with `policy diff`';
const CUT = '\n(cut here: read the whole of the proposed policy)\n';

/** `readPolicyRequest` in api/approver-pages/pages/policy-request.ts splits the text at these. */
const GAINS_HEADING = 'who gains what, most dangerous first:';
const EDIT_HEADING = 'the edit:';

/** Whether a stored document must have the at-once line, must lack it, or may do either. */
type ProposedRollout = 'at-once' | 'staged' | 'any';

/** True if the proposer is a tenant's owner, and the text may name something outside the tenant's file. */
export function exceedsTenantView(active: PolicySet, by: string, reading: PolicyReadResult): boolean {
  const decision = active.decideMethod({ spiffeId: by, method: 'Admin.SetTenantPolicy' });
  if (decision.effect === 'deny' || decision.tenant === undefined) return false;
  // Why a quorum is weakened may depend on the platform's rules.
  return !reading.isWithinOneTenant || Boolean(reading.weakened?.length);
}

/**
 * Returns the text that follows a request's heading. Approvers sign all of it, the reason too.
 * @param weakening says why these approvers are asked
 */
export function requestLines(
  { summary, edit }: NonNullable<PolicyReadResult['forApprovers']>,
  weakening: readonly string[],
  why = '',
): string[] {
  const reason = why === '' ? [] : why.split(/\r?\n/).map((line) => `reason: ${line}`);
  const escaped = (lines: readonly string[]): string[] => lines.map((line) => escapeHidden(line));
  const lines = [...escaped(reason), GAINS_HEADING, summary, ...escaped(weakening), EDIT_HEADING, edit];
  return lines.filter((line) => line !== '');
}

export function policyApprovalRequirement(change: {
  /** SPIFFE ID of the proposer. */
  readonly by: string;
  readonly before: string;
  readonly after: string;
  readonly differences: readonly string[];
  readonly allowance: ChangeRequirement['allowance'];
  /** Makes the text an attachment, which approvers can fetch but the proposer cannot. */
  readonly isForApproversOnly?: boolean;
}): ChangeRequirement {
  const { by, before, after, differences, allowance, isForApproversOnly = false } = change;
  const shown = showPolicyChange(before, after, differences, isForApproversOnly);
  // See `replacedPolicy`.
  const catalogEntry = allowance.rule === GOVERNANCE_RULE ? '' : before;
  return { ...NO_KEY, catalogEntry, requester: by, operation: POLICY_ACTIVATE, ...shown, allowance };
}

/**
 * Returns the requirement of the open request for this change, preferring an approved one, or else that of a new request.
 * Releases word the same change differently, so only the proposer and the heading identify a stored document.
 */
export async function findProposal(
  change: Parameters<typeof policyApprovalRequirement>[0],
  rollout: ProposedRollout,
  approvals: ChangeApprovals,
): Promise<ChangeRequirement> {
  const fresh = policyApprovalRequirement(change);
  const open = await approvals.openWithAnyContent(fresh);
  const staged = open.filter((one) => documentedRollout(one, change) === 'staged');
  const atOnce = open.filter((one) => documentedRollout(one, change) === 'at-once');
  const matching = { staged, 'at-once': atOnce, any: [...staged, ...atOnce] }[rollout];
  for (const one of matching) if (await approvals.isApproved(one)) return one;
  return matching[0] ?? fresh;
}

/** Returns the rollout that a document asks for, or undefined if the document is not for this change. */
export function documentedRollout(
  document: ChangeRequest,
  { by, before, after }: { readonly by: string; readonly before: string; readonly after: string },
): 'staged' | 'at-once' | undefined {
  if (document.operation !== POLICY_ACTIVATE) return undefined;
  if (document.requester !== by) return undefined;
  const text = documentText(document);
  const heading = changeHeading(before, after);
  if (!text.startsWith(heading)) return undefined;
  return text.startsWith(`${heading}${AT_ONCE}\n`) ? 'at-once' : 'staged';
}

function documentText({ content, attachment }: ChangeRequest): string {
  if (content.kind === 'shown') return content.text;
  if (content.kind !== 'attached') return '';
  if (contentProblem(content, attachment) !== undefined) return '';
  return Buffer.from(attachment ?? []).toString();
}

function showPolicyChange(
  before: string,
  after: string,
  differences: readonly string[],
  isForApproversOnly: boolean,
): Pick<ChangeRequirement, 'content' | 'attachment'> {
  const text = `${changeHeading(before, after)}${differences.join('\n')}\n`;
  const content = shownContent('policy', text);
  if (!isForApproversOnly && Buffer.byteLength(JSON.stringify(content)) <= MAX_SHOWN_BYTES)
    return { content };
  let attachment = Buffer.from(text);
  if (attachment.length > MAX_ATTACHED_BYTES) {
    // Truncating is safe because the heading contains the full policy's hash.
    const lines = differences.toSpliced(differences[0] === AT_ONCE ? 1 : 0, 0, TOO_LONG);
    attachment = Buffer.concat([
      Buffer.from(changeHeading(before, after) + lines.join('\n')).subarray(
        0,
        MAX_ATTACHED_BYTES - Buffer.byteLength(CUT),
      ),
      Buffer.from(CUT),
    ]);
  }
  return {
    content: { kind: 'attached', sha256: hash('sha256', attachment, 'base64url'), bytes: attachment.length },
    attachment,
  };
}
