/**
 * Holds the open approvals in memory, with their rows, votes and pre-reserved uses. Rows provide durability but grant
 * nothing on their own. They are written first, and memory is updated afterwards.
 *
 * An approval whose last use is in flight is neither open nor finished, because that use may be released. Until the use
 * settles, the approval is listed by `spent` and can still be rejected.
 *
 * `OpenApprovals` owns the set of approvals, the index by request and their quota slots. The request, use, vote and
 * close paths mutate an `OpenApproval` directly, each within one turn of the event loop.
 */

import type { ApproverKey, Quorum } from '../../policy/quorum.ts';
import type {
  ApprovalNotificationRow,
  ApprovalRow,
  ApprovalStore,
  ApprovalVoteRow,
  NewApproval,
  OpeningFacts,
} from '../state/tables/approval-rows.ts';
import { numbersIn, type UseCount } from '../state/tables/approval-uses.ts';
import { REASON_STATE_RESTORED } from './refusals.ts';
import {
  type ApprovalRequest,
  parseApprovalRequest,
  type VoteSignature,
} from './request/approval-request.ts';
import type { ApprovalQuota } from './request-quota.ts';
import type { CastVote } from './signatures/tally.ts';

export interface OpenApproval {
  readonly row: NewApproval & Pick<ApprovalRow, 'openedLeaf'>;
  readonly act: ApprovalRequest;
  readonly quorum: Quorum;
  readonly facts: OpeningFacts | undefined;
  /** True if the approval was announced as approved. Decisions never rely on this flag: they recount the votes. */
  isApproved: boolean;
  votes: readonly CastVote[];
  isReminded: boolean;
  /** Durably reserved but unassigned use numbers, which a crash forfeits. `isFullyReserved`: no others remain. */
  readonly drawn: number[];
  isFullyReserved: boolean;
  /** The row's use counts when they were last read. */
  count: UseCount;
  /** Use numbers that may have been released. No other number below the highest reserved one can be free. */
  readonly returned: Set<number>;
  /** In-flight uses: a request holds them, or may be retried with them. */
  readonly out: Set<number>;
  /** Set once the approval has ended, which is final. An ended approval stays in memory until its row is closed. */
  ending: ApprovalOutcome | undefined;
  /** Rejections and withdrawals whose outcome is not yet known. The approval may already be closed. */
  readonly closings: Set<string>;
  /** Opened by a peer under a policy not active here since. It is not voided: the local policy may be stale. */
  isFromOtherPolicy: boolean;
}

/** The cluster operations that the request, vote, close and list paths need. */
export interface ApprovalPeers {
  readonly isLeader: boolean;
  /** Updates the open approvals from the local replica. */
  refresh(): Promise<void>;
  /** Like `refresh`, but first waits for all of the peers' changes so far. @throws Failure STATE_UNAVAILABLE */
  catchUp(): Promise<void>;
  /** Returns how many milliseconds the local clock lags that of the broker that opened the request. */
  lagMs(act: Pick<ApprovalRequest, 'origin' | 'notBefore'>): number;
  /** Returns how far the local clock is ahead of the slowest member's, and behind the fastest running member's. */
  clockSpread(): { readonly aheadMs: number; readonly behindMs: number; readonly hasLivePeer: boolean };
  /** Opens the approval unless an identical request has one, and returns the id of either. @throws Failure */
  publish(
    row: NewApproval,
    attachment: Uint8Array | undefined,
    leaf: number,
    notice: ApprovalNotificationRow | undefined,
  ): Promise<string>;
  /** After a vote is stored, marks the approval approved if all brokers' votes reach the quorum. @throws Failure */
  counted(open: OpenApproval): Promise<void>;
  /** Returns the approval if it is exhausted but unexpired. Its last use may still be in flight at some broker. */
  lastUsed(id: string): OpenApproval | undefined;
}

export interface ApprovalOutcome {
  readonly state: 'rejected' | 'withdrawn' | 'expired';
  readonly reason: string;
}

export const OPEN_STATES = ['open', 'approved'] as const;
/** The row states of an approval that is open or whose last use is in flight. */
export const UNSETTLED_STATES = [...OPEN_STATES, 'used'] as const;
const HOUR_MS = 3_600_000;

export class OpenApprovals {
  readonly #store: ApprovalStore;
  readonly #quota: ApprovalQuota;
  readonly #byId = new Map<string, OpenApproval>();
  readonly #byRequest = new Map<string, string>();
  readonly #spent = new Map<string, OpenApproval>();

  constructor(store: ApprovalStore, quota: ApprovalQuota) {
    this.#store = store;
    this.#quota = quota;
  }

  get size(): number {
    return this.#byId.size;
  }

  /** It is safe to call `forget` during iteration. */
  values(): MapIterator<OpenApproval> {
    return this.#byId.values();
  }

  get(id: string): OpenApproval | undefined {
    return this.#byId.get(id);
  }

  /** True if the approval is open and is not being closed, so that it can be used. */
  stands(open: OpenApproval): boolean {
    const { row, ending, closings } = open;
    return this.#byId.get(row.id) === open && ending === undefined && closings.size === 0;
  }

  /** Returns the approvals whose last use is in flight. */
  spent(): MapIterator<OpenApproval> {
    return this.#spent.values();
  }

  /** Returns an approval that can still be rejected: it is open, or its last use is in flight. */
  unsettled(id: string): OpenApproval | undefined {
    return this.#byId.get(id) ?? this.#spent.get(id);
  }

  findByRequest(requestKey: string): OpenApproval | undefined {
    return this.#byId.get(this.#byRequest.get(requestKey) ?? '');
  }

  /** Replaces memory with the rows, which must match the audit log. Call it only while not serving approvals. */
  async load(now: number): Promise<void> {
    // End the old objects, so that releasing an in-flight use cannot reopen them.
    for (const open of [...this.#byId.values(), ...this.#spent.values()])
      open.ending ??= { state: 'expired', reason: REASON_STATE_RESTORED };
    this.#byId.clear();
    this.#byRequest.clear();
    this.#spent.clear();
    this.#quota.clear();
    const store = this.#store;
    const rows = (await store.inStates(OPEN_STATES)).filter(({ openedLeaf }) => openedLeaf !== null);
    // The broker crashed after pre-reserving the last uses. Close the approval, so that a new one can be requested.
    const isEmpty = ({ used, act }: ApprovalRow): boolean => used >= parseApprovalRequest(act).uses;
    const ending = { state: 'used', reason: '', by: '', at: now };
    await store.close(
      rows.filter(isEmpty).map(({ id }) => ({ id, from: OPEN_STATES, ending, notice: undefined })),
    );
    const left = rows.filter((row) => !isEmpty(row));
    const votes = Map.groupBy(await store.votes(left.map(({ id }) => id)), ({ approval }) => approval);
    for (const row of left) this.add(approvalOf(row, votes.get(row.id) ?? []));
    const since = now - HOUR_MS;
    const ended = [
      ...(await store.closedSince('rejected', since)),
      ...(await store.closedSince('withdrawn', since)),
    ];
    for (const { act, closedAt, state, reason } of ended.sort((a, b) => a.closedAt - b.closedAt))
      this.#quota.countClosure(parseApprovalRequest(act), closedAt, { state, reason });
    for (const { act, openedAt } of await store.openedSince(since))
      this.#quota.countRequest(parseApprovalRequest(act), openedAt);
  }

  /** Call only after the entry that opened the approval is durable. */
  add(open: OpenApproval): void {
    this.#enter(open);
    this.#byRequest.set(open.row.requestKey, open.row.id);
  }

  /** Called after a release. If an identical request has opened a newer approval, this one is found only by id. */
  reopenApproval(open: OpenApproval): void {
    const { id, requestKey } = open.row;
    this.#enter(open);
    if (!this.#byRequest.has(requestKey)) this.#byRequest.set(requestKey, id);
  }

  #enter(open: OpenApproval): void {
    this.#spent.delete(open.row.id);
    if (!this.#byId.has(open.row.id)) this.#quota.enter(open.act);
    this.#byId.set(open.row.id, open);
  }

  /** Removes an approval that has no uses left, but keeps tracking it while uses are in flight. */
  exhaust(open: OpenApproval): void {
    this.forget(open);
    if (open.out.size > 0) this.#spent.set(open.row.id, open);
  }

  /** Stops tracking an exhausted approval once all its uses have settled. */
  settled({ row }: OpenApproval): void {
    this.#spent.delete(row.id);
  }

  forget(open: OpenApproval): void {
    const { id, requestKey } = open.row;
    this.#spent.delete(id);
    if (this.#byId.delete(id)) this.#quota.leave(open.act);
    if (this.#byRequest.get(requestKey) === id) this.#byRequest.delete(requestKey);
  }
}

/** Builds an `OpenApproval` from a row in any state. Ignores votes whose audit entries are not durable. */
export function approvalOf(
  row: Omit<ApprovalRow, 'change' | 'closedAt' | 'closedBy'>,
  votes: readonly ApprovalVoteRow[],
): OpenApproval {
  const { state, reason, used, taken, returned } = row;
  return {
    row,
    act: parseApprovalRequest(row.act),
    quorum: JSON.parse(row.quorum) as Quorum,
    facts: row.facts,
    isApproved: state === 'approved',
    votes: votes.flatMap(({ approver, key, signature, leaf, origin }) =>
      leaf === null
        ? []
        : [
            {
              approver,
              key: JSON.parse(key) as ApproverKey,
              signature: JSON.parse(signature) as VoteSignature,
              leafIndex: leaf,
              ...(origin ? { origin } : {}),
            },
          ],
    ),
    isReminded: false,
    drawn: [],
    isFullyReserved: false,
    count: { used, taken, returned },
    returned: new Set(numbersIn(returned)),
    out: new Set(),
    ending: state === 'rejected' || state === 'withdrawn' ? { state, reason } : undefined,
    closings: new Set(),
    isFromOtherPolicy: false,
  };
}
