/** What whoever needs people to agree says of a request, and gets from approvals: the port for key use, keys and policy. */

import type { Allowance } from '../../../policy/decision.ts';
import type { EntryValue } from '../../audit/entry/entry.ts';
import type { Failure } from '../../common/errors/failure.ts';
import type { Write } from '../../state/tables/writes.ts';
import type { Act, ActContent } from './act.ts';

/** A request that needs people to agree, as whoever decided on it describes it. */
export interface Petition {
  readonly requester: string;
  readonly onBehalfOf?: Act['onBehalfOf'] | undefined;
  readonly operation: string;
  readonly key: string;
  readonly version: number;
  readonly algorithm: string;
  readonly content: ActContent;
  /** Bytes for approvers to fetch where the act has only their digest; at most 1 MiB. */
  readonly attachment?: Uint8Array | undefined;
  readonly allowance: Pick<Allowance, 'rule' | 'quorum'>;
  /** The key's catalog entry as canonical JSON; empty where there is no key. */
  readonly catalogEntry: string;
  /** For approvers, beside what they sign: why it is asked for. */
  readonly why?: string | undefined;
  /** What is written in the very step that takes a use, given its approval, its number and what its entry says of it. */
  readonly alongside?: ((id: string, use: number, record: EntryValue) => readonly Write[]) | undefined;
}

/** An approval that was used for one request: taken durably before the token is asked. */
export interface ApprovalUse {
  readonly id: string;
  /** From 1: which use of the approval it is. */
  readonly use: number;
  /** Leaf indices of the votes that counted: the entry of the use cites them. */
  readonly votes: readonly number[];
  readonly isEmergency: boolean;
  /** What the entry of the use says of it (`UsedApproval`): everything by which it can be checked again. */
  readonly record: EntryValue;
  /** Why nothing more may be done under it: it was rejected or withdrawn meanwhile. Undefined: it stands. */
  objection(): Failure | undefined;
  /**
   * Once, and only when the operation provably did not run. Never rejects: what cannot be written stays used.
   *
   * @param write makes durable what it is given, with whatever else goes back for the same request, as one list
   */
  giveBack(write?: (writes: readonly Write[]) => Promise<void>): Promise<void>;
  /** Once, when the operation ran or may have run: it is not given back any more. */
  keep(): void;
}

/** Taken for the request, by whichever try: none of them gives it back. */
export type ApprovalBefore = Pick<ApprovalUse, 'record' | 'objection' | 'keep'>;

/** What policy activation needs: a proposal asks, an activation takes. */
export interface AskedApprovals extends Pick<Approvals, 'take'> {
  /**
   * Finds the request for exactly this, or opens one, and uses nothing of it.
   *
   * @throws Failure BUSY when the state is away; RATE_LIMITED
   */
  ask(petition: Petition): Promise<{ readonly id: string; readonly isApproved: boolean }>;
}

/** What key use and key administration need. */
export interface Approvals {
  /**
   * Takes one use of an approval for exactly this, or opens a request for it. Verifies the approvers' signatures again
   * over the act made from this very petition; durable before it resolves.
   *
   * @throws Failure APPROVAL_REQUIRED with `approval` (its id) in its metadata; BUSY when the state is away
   */
  take(petition: Petition): Promise<ApprovalUse>;
  /**
   * A use that was taken before for this very request. Verifies the approvers' signatures again, as `take` does, and takes
   * nothing. `record` is what `take` said of it: it was taken then, and its time may be over by now.
   *
   * @throws Failure APPROVAL_REQUIRED when it is not one any more, or was rejected since; BUSY when the state is away
   */
  takenBefore(
    petition: Petition,
    used: { readonly id: string; readonly use: number; readonly record: EntryValue },
  ): Promise<ApprovalBefore>;
  /** Whether people have agreed to exactly this already. Opens nothing, and says nothing of whether a use is left. */
  isApproved(petition: Petition): Promise<boolean>;
  /** Resolves when the request is approved; rejects when it is rejected, withdrawn or expired, or when the signal fires. */
  approved(id: string, signal: AbortSignal): Promise<void>;
}
