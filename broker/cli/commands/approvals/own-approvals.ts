/** Implements `lastmile approvals list` and `withdraw` for a workload, on the workload listener. */

import type { OwnApproval } from '../../../client/own-approvals.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { MAX_OWN_APPROVALS } from '../../../proto/list-limits.ts';
import { type ConnectionFlags, withWorkloadClient } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { table } from '../../shared/output.ts';

export async function listOwnApprovals(
  context: CliContext,
  flags: ConnectionFlags & { readonly all?: boolean },
): Promise<OwnApproval[]> {
  if (flags.all === true)
    throw new CliError(EXIT.usage, 'a workload can list only its pending requests: remove --all');
  const all = await withWorkloadClient(context, flags, (client) => client.listApprovals());
  if (all.length >= MAX_OWN_APPROVALS) {
    context.omit?.({ what: `any requests before the newest ${all.length}` });
  }
  return all;
}

export function ownApprovalTable(all: readonly OwnApproval[]): string {
  const rows = all.map((one) => [
    one.id,
    one.state,
    `${one.approvals} of ${one.approvalsNeeded}`,
    `${one.used} of ${one.uses}`,
    one.notAfter,
    one.operation,
    one.keyVersion > 0 ? `${one.key}@${one.keyVersion}` : one.key,
  ]);
  const columns = ['ID', 'STATE', 'VOTES', 'USES', 'UNTIL', 'FOR', 'KEY'];
  return all.length === 0 ? 'you have no pending approval requests\n' : table(columns, rows);
}

export async function withdrawOwnApproval(
  context: CliContext,
  flags: ConnectionFlags,
  id: string,
): Promise<OwnApproval> {
  const approval = await withWorkloadClient(context, flags, (client) => client.withdrawApproval(id));
  if (approval.state !== 'withdrawn')
    throw new CliError(EXIT.failed, `the request is already ${approval.state}`);
  return approval;
}
