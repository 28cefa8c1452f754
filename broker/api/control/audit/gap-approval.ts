/** Builds the approval request for accepting a gap under `governance`. */

import { type ChangeRequest, shownContent } from '../../../approvals/governed-change.ts';
import { canonicalize } from '../../../audit/entry/canonical.ts';
import { ACCEPT_GAP_ENTRY } from '../../../audit/query/accepted-gaps.ts';
import type { AcceptedGap } from '../../../audit/query/queries.ts';

/** Brokers of two releases compare the content, so it must not change. */
export function gapRequest({ origin, since, until, by, reason }: AcceptedGap): ChangeRequest {
  const content = shownContent('audit-gap', canonicalize({ origin, since, until }));
  return { requester: by, operation: ACCEPT_GAP_ENTRY.operation, content, why: reason };
}
