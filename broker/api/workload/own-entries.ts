/** Decides which audit entries and attachments a workload may read without a role. */

import { OPERATIONS } from '../../approvals/audit/approval-entries.ts';
import { citedApproval } from '../../approvals/audit/used-approval.ts';
import { claimSetsOf } from '../../approvals/request/verified-claims.ts';
import type { EntryDraft } from '../../audit/entry/entry.ts';
import { type AttachmentSources, readEvidence, unlessGone } from '../../audit/export/attachments.ts';
import type { Disclosure } from '../../audit/export/page-writer.ts';
import { membersOf } from '../../audit/tlog/bundle/references.ts';
import { isKeyUse } from '../../audit/tlog/heads/last-use.ts';
import type { Caller } from '../../identity/caller.ts';
import { actsFor } from '../../identity/caller-facts.ts';
import type { IsAdmitted } from '../../keyuse/withdrawal.ts';
import type { OpeningFacts } from '../../state/tables/approval-rows.ts';

export const TRAIL_OPERATION = 'get-trail';

/** Denials and failed decryptions are withheld, because they tell an unknown key from a forbidden one. */
function isShownTo(entry: EntryDraft, { identity }: Caller): boolean {
  if (entry.subject !== identity.spiffeId.id) return false;
  if (actedFor(entry) !== actsFor(identity)) return false;
  if (isKeyUse(entry)) return true;
  if (entry.decision !== 'allow' || entry.reason !== undefined) return false;
  return entry.kind === 'attestation' || entry.operation === TRAIL_OPERATION || isApprovalRequest(entry);
}

/** Pass `attachment` only the references of a shown entry. Policies and runtime manifests describe others too. */
export function ownDisclosure(
  caller: Caller,
  isAdmitted: IsAdmitted,
  sources: AttachmentSources,
): Disclosure {
  const isOwn = ({ subject }: EntryDraft): boolean => subject === caller.identity.spiffeId.id;
  return {
    isShown: (entry) => isShownTo(entry, caller) && !hidesApproval(entry, isAdmitted),
    async attachment({ what, name }, signal) {
      if (what === 'approval') return await unlessGone(sources.reader.getEntry(Number(name)));
      if (what === 'evidence') return await unlessGone(readEvidence(sources, name, isOwn, signal));
      return undefined;
    },
  };
}

/** True for an approval request, or a use of one, under a rule that denies the caller. */
export function hidesApproval(entry: EntryDraft, isAdmitted: IsAdmitted): boolean {
  if (isApprovalRequest(entry)) {
    const { claimSets } = membersOf(entry.detail?.['facts']) as Partial<OpeningFacts>;
    return !isAdmitted(membersOf(entry.detail?.['act']), claimSets);
  }
  return citedApproval(entry) !== undefined && !isAdmitted(entry, claimSetsOf(entry.attested));
}

function isApprovalRequest({ kind, operation }: EntryDraft): boolean {
  return kind === 'approval' && (operation === OPERATIONS.open || operation === OPERATIONS.copyRequest);
}

/** Returns the subject on whose behalf the entry was made. An approval request has it in the signed document. */
function actedFor(entry: EntryDraft): unknown {
  const holder = isApprovalRequest(entry) ? entry.detail?.['act'] : entry.attested;
  return membersOf(membersOf(holder)['onBehalfOf'])['subject'];
}
