/** Recognises emergency access in an audit entry, so that every answer calls it that. */

import { citedApproval } from '../../approvals/audit/used-approval.ts';
import type { EntryDraft } from '../../audit/entry/entry.ts';

type Recorded = Pick<EntryDraft, 'inputs' | 'detail'>;

/** True for a use under an emergency rule, with or without a quorum. */
export function isEmergencyUse(entry: Recorded): boolean {
  return entry.inputs?.['breakGlass'] === true || citedApproval(entry)?.emergency === true;
}

/** Returns '' for any other entry. */
export function emergencyText(entry: Recorded): string {
  if (!isEmergencyUse(entry)) return '';
  return citedApproval(entry) === undefined ? 'yes, without an approval' : 'yes';
}
