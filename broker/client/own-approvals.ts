/** Lists and withdraws a workload's own approval requests. */

import type { CallOptions, Transport } from './transport/transport.ts';
import { unaryMethod } from './unary-method.ts';

/** An approval request, as its requester sees it. */
export interface OwnApproval {
  readonly id: string;
  /** `open`, `approved`, `rejected`, `withdrawn`, `expired` or `used`. */
  readonly state: string;
  readonly operation: string;
  readonly key: string;
  /** The one key version that the request covers. */
  readonly keyVersion: number;
  readonly approvals: number;
  readonly approvalsNeeded: number;
  readonly used: number;
  readonly uses: number;
  /** The expiry, in RFC 3339. */
  readonly notAfter: string;
  /** The claims that the rule's `bind` ties the request to. */
  readonly bound: Readonly<Record<string, string>>;
}

const LIST = unaryMethod<object, { approvals: OwnApproval[] }>('KeyUse', 'ListOwnApprovals');
const WITHDRAW = unaryMethod<{ id: string; unlessNeeded: boolean }, { approval: OwnApproval }>(
  'KeyUse',
  'WithdrawOwnApproval',
);

export async function listApprovals(transport: Transport, options: CallOptions): Promise<OwnApproval[]> {
  return (await transport.unary(LIST, {}, options)).approvals;
}

export async function withdrawApproval(
  transport: Transport,
  id: string,
  options: CallOptions,
  unlessNeeded = false,
): Promise<OwnApproval> {
  const { approval } = await transport.unary(WITHDRAW, { id, unlessNeeded }, options);
  transport.openedApprovals.delete(id);
  return approval;
}

export async function withdrawOpenedApprovals(transport: Transport, options: CallOptions): Promise<string[]> {
  const calls = [...transport.openedApprovals].map((id) => withdrawApproval(transport, id, options, true));
  // The caller is about to exit, so one failure must not cut the other calls short.
  await Promise.allSettled(calls);
  return (await Promise.all(calls)).filter(({ state }) => state === 'withdrawn').map(({ id }) => id);
}
