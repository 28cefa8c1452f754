/** Implements the Admin RPCs that change a cluster's members. */

import type { z } from 'zod';
import type { AddAuditDetail } from '../../../audit/entry/audited-change.ts';
import { logOrigin, memberKey } from '../../../common/config/values.ts';
import { Failure } from '../../../common/errors/failure.ts';
import type { ListedMember } from '../../../state/tables/member-rows.ts';
import { type OperatorMethods, operatorOf, requireReason } from '../operator-methods.ts';

export interface MembershipRequest {
  /** The administrator's SPIFFE ID. */
  readonly by: string;
  readonly why: string;
  readonly note: AddAuditDetail;
  /** See `Permission.recheck`. */
  readonly recheck: () => void;
}

export interface RemovedMember {
  readonly origin: string;
  readonly addedMembers: readonly string[];
  readonly isAwaited: boolean;
}

/** Each method is idempotent. @throws Failure CONFLICT, APPROVAL_REQUIRED, STATE_UNAVAILABLE */
export interface MembershipControl {
  add(
    member: ListedMember,
    replaced: string | undefined,
    request: MembershipRequest,
  ): Promise<{
    readonly members: readonly ListedMember[];
    readonly addedAt: number;
    readonly unchanged: boolean;
    readonly removed: RemovedMember | undefined;
  }>;
  remove(origin: string, request: MembershipRequest): Promise<RemovedMember>;
}

/** @param membership undefined on a standalone broker */
export function serveMembership(
  { serve, change, position }: OperatorMethods,
  membership: MembershipControl | undefined,
): void {
  const requireCluster = (reason: string): MembershipControl => {
    requireReason(reason);
    if (membership === undefined) {
      throw new Failure('CONFLICT', 'this broker is standalone: lastmile.yaml has no `cluster`', {
        because: 'standalone',
      });
    }
    return membership;
  };

  serve('Admin', 'AddClusterMember', async ({ origin, publicKey, replaces, reason }, permission) => {
    const cluster = requireCluster(reason);
    requireValid('the origin', logOrigin(), origin);
    requireValid('the public key', memberKey(), publicKey);
    const replaced = replaces === '' ? undefined : replaces;
    if (replaced !== undefined) requireValid('the origin to replace', logOrigin(), replaced);
    const detail = { why: reason, member: origin, publicKey, replaces: replaced };
    const { value, leafIndex } = await change(permission, detail, (note) =>
      cluster.add({ origin, publicKey }, replaced, {
        by: operatorOf(permission),
        why: reason,
        note,
        recheck: permission.recheck,
      }),
    );
    return { ...value, log: position(leafIndex) };
  });

  serve('Admin', 'RemoveClusterMember', async ({ origin, reason }, permission) => {
    const cluster = requireCluster(reason);
    requireValid('the origin', logOrigin(), origin);
    const { value, leafIndex } = await change(permission, { why: reason, member: origin }, (note) =>
      cluster.remove(origin, { by: operatorOf(permission), why: reason, note, recheck: permission.recheck }),
    );
    return { removed: value, log: position(leafIndex) };
  });
}

function requireValid(name: string, schema: z.ZodType, value: string): void {
  const [issue] = schema.safeParse(value).error?.issues ?? [];
  if (issue !== undefined) throw new Failure('REQUEST_INVALID', `${name} ${issue.message}`);
}
