/** Builds the broker's side of the approval pages. Import it through `loadPagesCode`. */

import type { ApprovalPolicy } from '../../../policy/quorum.ts';
import { createPageApprovals } from '../../api/approver-pages/server/page-approvals.ts';
import { ApproverPages } from '../../api/approver-pages/server/webauthn-pages.ts';
import { SignIns } from '../../api/approver-pages/server/webauthn-sign-in.ts';
import type { ApprovalService } from '../../approvals/approval-service.ts';
import type { RelyingParty } from '../../approvals/signatures/passkey.ts';
import type { IsFrozen } from '../../approvals/signatures/tally.ts';
import type { Log } from '../../common/telemetry/log.ts';

export interface PagesDependencies {
  readonly service: Pick<ApprovalService, 'pending' | 'recent' | 'get' | 'attachment' | 'approve' | 'reject'>;
  readonly policy: () => ApprovalPolicy;
  readonly isFrozen: IsFrozen;
  readonly onFreeze: (listener: () => void) => void;
  readonly now: () => number;
  readonly isClustered?: boolean;
}

export function approverPages(
  { service, policy, isFrozen, onFreeze, now, isClustered: isOneOfSeveral }: PagesDependencies,
  party: RelyingParty,
  log: Log,
): ApproverPages {
  return new ApproverPages({
    signIns: new SignIns({
      policy,
      isFrozen,
      onFreeze,
      isClustered: isOneOfSeveral,
      party: () => party,
    }),
    pageApprovals: createPageApprovals({ service, policy, isFrozen }),
    now,
    log,
  });
}
