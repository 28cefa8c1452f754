/** Defines the interface through which key use and `withApproval` request and use approvals. */

import type { Allowance } from '../../../policy/decision.ts';
import type { DigestedContent, EntryValue } from '../../audit/entry/entry.ts';
import type { Failure } from '../../common/errors/failure.ts';
import type { Write } from '../../state/tables/writes.ts';
import type { ApprovalContent, ApprovalRequest } from './approval-request.ts';
import type { ClaimSet } from './verified-claims.ts';

/** A request that the policy allows only with approval. */
export interface ApprovalRequirement {
  readonly requester: string;
  readonly onBehalfOf?: ApprovalRequest['onBehalfOf'] | undefined;
  readonly context?: ApprovalRequest['context'] | undefined;
  /** True if nobody chose the context's tool. */
  readonly toolIsDefault?: boolean | undefined;
  readonly claimSets?: readonly ClaimSet[] | undefined;
  /** For `not-shown` content, the digest to sign, in hex. */
  readonly digest?: string | undefined;
  readonly operation: string;
  readonly key: string;
  readonly version: number;
  readonly algorithm: string;
  readonly content: ApprovalContent;
  /** The content for approvers to fetch if the approval request has only its digest. At most 1 MiB. */
  readonly attachment?: Uint8Array | undefined;
  /** The checksum list that the request carries, and the input that it must list. Only `covers: manifest` reads it. */
  readonly manifest?: { readonly list: Uint8Array; readonly input: DigestedContent } | undefined;
  readonly allowance: Pick<Allowance, 'rule' | 'quorum'>;
  /** The key's catalog entry as canonical JSON, or empty if the operation has no key. */
  readonly catalogEntry: string;
  /** The requester's justification. It is shown to approvers but not signed. */
  readonly why?: string | undefined;
  /** Tells the jobs of one run apart. */
  readonly job?: string | undefined;
  /** Called if this request is the one that opens a bound approval. */
  readonly onOpened?: ((id: string) => void) | undefined;
  /** Returns writes to commit atomically with the reservation, given the approval id, use number and audit record. */
  readonly alongside?: ((id: string, use: number, record: EntryValue) => readonly Write[]) | undefined;
  /** Without it, a use that is refused after `alongside`'s writes stays spent, because they assign it. */
  readonly holder?: UseHolder | undefined;
}

/** Holds a request's other reservations while `take` runs. */
export interface UseHolder {
  /** In a cluster, called once `alongside`'s writes are durable. */
  noteWritten(): void;
  /** Called if the write that reserves the use is not acknowledged, and so may have been applied. */
  noteUnacknowledged(): void;
  /** Releases a use that was reserved and then refused: commits `uses`, and undoes `alongside`'s writes. */
  releaseWith(uses: readonly Write[]): Promise<void>;
}

/** One use of an approval, reserved durably before the token is called. */
export interface ApprovalUse {
  readonly id: string;
  /** The use number, from 1. */
  readonly use: number;
  /** Leaf indexes of the counted votes, which the use's audit entry cites. */
  readonly votes: readonly number[];
  readonly isEmergency: boolean;
  /** The `UsedApproval` record for the use's audit entry. */
  readonly record: EntryValue;
  /** Returns a failure if the approval has been rejected, withdrawn or voided, or has lost its quorum, since the reservation. */
  rejectionReason(): Failure | undefined;
  /**
   * Releases the use. Call it at most once, and only if the operation provably did not run. Never rejects: if the write
   * fails, the use stays spent.
   *
   * @param write commits the given writes together with the request's other releases
   */
  release(write?: (writes: readonly Write[]) => Promise<void>): Promise<void>;
  /** Marks the use as spent. Call it once if the operation ran or may have run. */
  keep(): void;
}

/** A use that an earlier attempt of the request reserved. A retry cannot release it. */
export type PriorApprovalUse = Pick<ApprovalUse, 'record' | 'rejectionReason' | 'keep'>;

export interface Approvals {
  /**
   * Durably reserves one use of the approval for exactly this request, or opens an approval if there is none. Checks
   * the votes against a document rebuilt from `approvalRequirement`.
   *
   * @throws Failure APPROVAL_REQUIRED with the id in `metadata.approval`; BUSY if the state is unavailable
   */
  take(approvalRequirement: ApprovalRequirement): Promise<ApprovalUse>;
  /**
   * Revalidates a use that an earlier attempt of this request reserved. Checks the votes as `take` does, but reserves
   * nothing. `record` is the one that `take` returned. The approval may have expired since.
   *
   * @throws Failure APPROVAL_REQUIRED if the approval is no longer valid or was rejected; BUSY if the state is
   * unavailable
   */
  revalidateUse(
    approvalRequirement: ApprovalRequirement,
    used: { readonly id: string; readonly use: number; readonly record: EntryValue },
  ): Promise<PriorApprovalUse>;
  /** True if exactly this request is already approved. Opens nothing, and does not check that a use remains. */
  isApproved(approvalRequirement: ApprovalRequirement): Promise<boolean>;
  /** Resolves at quorum. Rejects on rejection, withdrawal or expiry, or when `signal` aborts. */
  approved(id: string, signal: AbortSignal): Promise<void>;
}
