/** Puts the reason and the gains of a policy request before its terms, in the order of the approvers' page. */

import {
  type PolicyRequestText,
  readPolicyRequest,
} from '../../../api/approver-pages/pages/policy-request.ts';
import { POLICY_ACTIVATE } from '../../../approvals/governed-change.ts';
import type { ApprovalRequest } from '../../../approvals/request/approval-request.ts';
import { SHOWN_TEXT_BYTES } from '../../../approvals/request/inline-content.ts';
import { paragraph } from '../../shared/layout.ts';

interface SplitRequest {
  readonly opening: string;
  /** What `opening` leaves of the content. Undefined means all of it. */
  readonly rest?: string;
}

/** @param attachment has been checked against the document */
export function splitPolicyRequest(
  { operation, content }: ApprovalRequest,
  why: string,
  attachment: Uint8Array | undefined,
): SplitRequest {
  if (operation !== POLICY_ACTIVATE) return { opening: '' };
  const bytes = content.kind === 'shown' ? Buffer.from(content.text) : Buffer.from(attachment ?? []);
  const isCut = bytes.length > SHOWN_TEXT_BYTES;
  // A cut within a line could turn one name into another.
  const end = isCut ? bytes.lastIndexOf(0x0a, SHOWN_TEXT_BYTES) + 1 : bytes.length;
  const change = readPolicyRequest(bytes.toString('utf8', 0, end));
  const reason = change?.reason ? reasonText('', change.reason) : reasonText(' or signed', why);
  if (change === undefined) return { opening: reason };
  const cut = `incomplete: only the first ${end} of this text's ${bytes.length} bytes are shown. Save it, and read it whole.`;
  const cuts = isCut ? [cut] : [];
  const alerts = [...cuts, ...change.alerts].map((alert) => paragraph('', alert, 2));
  return {
    opening: `${reason}${alerts.join('')}${summaryText(change)}\n`,
    rest: [...change.edit, ...cuts].join('\n'),
  };
}

function reasonText(alsoNot: string, reason: string): string {
  if (reason === '') return '';
  const lines = reason.split(/\r?\n/).map((line) => paragraph('  | ', line));
  return `the requester's reason, not verified${alsoNot}:\n${lines.join('')}`;
}

/** Only a rank or a note starts at the margin, so no wrapped name can pose as one. */
function summaryText({ gains, notes }: PolicyRequestText): string {
  const byMark = Map.groupBy(gains, ({ rank, isDangerous }) => (isDangerous ? `DANGER, ${rank}` : rank));
  const ranked = [...byMark].flatMap(([mark, own]) => [
    `${mark}:\n`,
    ...own.map(({ text }) => paragraph('  - ', text)),
  ]);
  const noted = notes.map((note) => paragraph(note.startsWith(' ') ? '  - ' : '', note.trimStart(), 4));
  return [...ranked, ...noted].join('');
}
