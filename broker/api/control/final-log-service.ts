/** Implements the Admin RPCs that list a cluster's former members and record their final audit logs. */

import type { FormerLog } from '../../audit/query/queries.ts';
import { Failure } from '../../common/errors/failure.ts';
import { parseFinalTotals } from '../../keys/cluster/usage-format.ts';
import type { MemberAddress__Output } from '../../proto/gen/lastmile/v1/MemberAddress.ts';
import type { RecordFinalLogRequest__Output } from '../../proto/gen/lastmile/v1/RecordFinalLogRequest.ts';
import type { FinalLog, VersionTotals } from '../../state/tables/final-log-rows.ts';
import { truncateForAudit } from './free-text.ts';
import { type OperatorMethods, requireReason } from './operator-methods.ts';

export interface FormerMemberServices {
  /** Undefined on a standalone broker that has neither left a cluster nor been restored. */
  readonly formerMembers:
    | {
        list(): Promise<readonly FormerLog[]>;
        record(log: FinalLog, page: readonly VersionTotals[], versions: number | undefined): Promise<void>;
      }
    | undefined;
}

/** The brokers whose logs an answer lacks. Nothing here is optional, or an omission would make the answer look complete. */
export interface OtherMemberServices extends FormerMemberServices {
  /** Returns the log origins of the cluster's other brokers. */
  readonly otherOrigins: () => readonly string[];
  readonly otherAddresses: () => readonly MemberAddress__Output[];
}

const ROOT = /^[A-Za-z0-9+/]{43}=$/;
const TIME = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$/;

/** Returns the former members for a response whose log lacks their entries. It ignores the caller's scope. */
export async function formerMembersOf({ formerMembers }: FormerMemberServices): Promise<FormerLog[]> {
  return [...((await formerMembers?.list()) ?? [])];
}

export function serveFinalLogs(
  { serve, change, position }: OperatorMethods,
  services: FormerMemberServices,
): void {
  serve('Admin', 'ListFormerMembers', async () => ({ members: await formerMembersOf(services) }));

  serve('Admin', 'RecordFinalLog', async (request, permission) => {
    const { origin, size, root, completeSince, versions, more, reason } = request;
    const { formerMembers } = services;
    requireReason(reason);
    if (formerMembers === undefined) {
      throw new Failure('CONFLICT', 'this broker is standalone: lastmile.yaml has no `cluster`', {
        because: 'standalone',
      });
    }
    requireValid(request);
    const page = request.totals.map(checkedTotals);
    const detail = { why: reason, member: truncateForAudit(origin), totals: page.length };
    const { leafIndex } = await change(permission, detail, async (note) => {
      await formerMembers.record({ origin, size, root, completeSince }, page, more ? undefined : versions);
      if (!more) note({ finalLog: { origin, size, root, completeSince, versions } });
    });
    return { log: position(leafIndex) };
  });
}

function requireValid({ lost, size, root, completeSince, totals }: RecordFinalLogRequest__Output): void {
  if (completeSince !== '' && !TIME.test(completeSince)) {
    throw new Failure('REQUEST_INVALID', 'complete_since must be a time such as 2026-01-31T12:00:00.000Z');
  }
  if (lost && (size > 0 || root !== '' || totals.length > 0)) {
    throw new Failure('REQUEST_INVALID', 'a lost log has no size, root or totals');
  }
  if (!lost && (size === 0 || !Number.isSafeInteger(size) || !ROOT.test(root))) {
    throw new Failure('REQUEST_INVALID', 'a final log needs a size and a base64 root hash');
  }
}

function checkedTotals({ key, version, totals }: VersionTotals): VersionTotals {
  try {
    return { key, version, totals: JSON.stringify(parseFinalTotals(totals)) };
  } catch (cause) {
    throw new Failure('REQUEST_INVALID', `the totals of ${truncateForAudit(key)}@${version} are malformed`, {
      cause,
    });
  }
}
