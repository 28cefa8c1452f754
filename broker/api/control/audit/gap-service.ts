/** Implements `Admin.AcceptGap`. On a standalone broker, its audit entry is the only record. */

import type { ApprovalPolicy } from '../../../../policy/quorum.ts';
import {
  type ChangeApprovals,
  type Clearance,
  governanceRequirement,
  withApproval,
} from '../../../approvals/governed-change.ts';
import type { AddAuditDetail } from '../../../audit/entry/audited-change.ts';
import { ACCEPTED_GAP, contains } from '../../../audit/query/accepted-gaps.ts';
import type { AcceptedGap } from '../../../audit/query/queries.ts';
import type { LogReader } from '../../../audit/reader/log-reader.ts';
import { Failure } from '../../../common/errors/failure.ts';
import { type OperatorMethods, operatorOf, requireReason } from '../operator-methods.ts';
import { gapRequest } from './gap-approval.ts';

/** Where accepted gaps are kept, besides the entry of the request. */
export interface GapRecord {
  /** Returns the gaps accepted so far, and the policy whose `governance` applies. @throws Failure */
  read(): Promise<{
    readonly gaps: readonly AcceptedGap[];
    readonly policy: Pick<ApprovalPolicy, 'governance'>;
  }>;
  add(gap: AcceptedGap, clearance: Clearance): Promise<void>;
}

interface GapServices {
  readonly reader: Pick<LogReader, 'history'>;
  readonly policy: () => Pick<ApprovalPolicy, 'governance'>;
  readonly approvals?: (() => Pick<ChangeApprovals, 'take'> | undefined) | undefined;
  /** Absent on a standalone broker. */
  readonly sharedGaps?: GapRecord | undefined;
}

export function serveGaps({ serve, change, position }: OperatorMethods, services: GapServices): void {
  serve('Admin', 'AcceptGap', async ({ origin, since, until, reason }, permission) => {
    requireReason(reason);
    const at = new Date().toISOString();
    const gap = validGap({ origin, since, until, by: operatorOf(permission), at, leaf: 0, reason });
    const { value, leafIndex } = await change(
      permission,
      { origin, since, until, at, why: reason },
      (note, leaf) => accept(services, { ...gap, leaf }, note, permission.recheck),
    ).finally(() => services.reader.history.refresh());
    return { ...value, log: position(leafIndex) };
  });
}

function validGap(gap: AcceptedGap): AcceptedGap {
  const [issue] = ACCEPTED_GAP.safeParse(gap).error?.issues ?? [];
  if (issue !== undefined) throw new Failure('REQUEST_INVALID', `\`${issue.path.join()}\` ${issue.message}`);
  return gap;
}

async function accept(services: GapServices, gap: AcceptedGap, note: AddAuditDetail, recheck: () => void) {
  const record = services.sharedGaps ?? ownRecord(services);
  const { gaps, policy } = await record.read();
  const earlier = gaps.find((one) => contains(one, gap));
  if (earlier !== undefined) {
    note({ isChanged: false });
    return { gap: earlier, isChanged: false };
  }
  const requirement = governanceRequirement(policy, gapRequest(gap));
  const approvals = services.approvals?.();
  await withApproval({ approvals, requirement, note, recheck }, (clearance) => record.add(gap, clearance));
  note({ isChanged: true });
  return { gap, isChanged: true };
}

function ownRecord({ reader, policy }: GapServices): GapRecord {
  return {
    read: async () => ({ gaps: (await reader.history.start()).acceptedGaps ?? [], policy: policy() }),
    add: () => Promise.resolve(),
  };
}
