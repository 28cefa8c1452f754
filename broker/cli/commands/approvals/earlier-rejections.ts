/** Prints the rejections that an approval request repeats or resembles. */

import { quoteLines } from '../../../../policy/names/display-text.ts';
import { isPending } from '../../../approvals/request/outcome-texts.ts';
import type { Approval__Output } from '../../../proto/gen/lastmile/v1/Approval.ts';
import type { EarlierRejection__Output } from '../../../proto/gen/lastmile/v1/EarlierRejection.ts';
import { printable } from '../../shared/output.ts';

/** Returns a warning with each rejection and its reason, or ''. */
export function rejectionsText({ earlierRejections, moreRejections }: Approval__Output): string {
  const lines = earlierRejections.flatMap((one) => [heading(one), ...quoteLines(one.reason)]);
  if (moreRejections > 0) lines.push(`and ${moreRejections} more rejected like this`);
  return lines.map((line) => `${line}\n`).join('');
}

function heading({ id, by, at, isSame }: EarlierRejection__Output): string {
  const rejected = printable(`${by} rejected at ${at.replace(/\.\d+Z$/, 'Z')} (${id})`);
  if (isSame) return `REJECTED BEFORE: this repeats a request that ${rejected}:`;
  return `note: the same requester made a similar request that ${rejected}:`;
}

/** Returns the mark that follows the state in a list, or ''. */
export function rejectionMark({ state, earlierRejections: [first] }: Approval__Output): string {
  if (first === undefined || !isPending(state)) return '';
  return first.isSame ? ' REJECTED BEFORE' : ' (similar one rejected)';
}

/** Returns the latest rejection of each marked request, to follow a list. */
export function rejectionNotes(all: readonly Approval__Output[]): string {
  return all
    .filter((approval) => rejectionMark(approval) !== '')
    .map((approval) => {
      const latest = {
        ...approval,
        earlierRejections: approval.earlierRejections.slice(0, 1),
        moreRejections: 0,
      };
      return `\n${printable(approval.id)}: ${rejectionsText(latest)}`;
    })
    .join('');
}
