/** Approval operations for clusters. Each resolves atomically a race that a standalone broker resolves in memory. */

import type { StateStore } from '../sqlite/database.ts';
import { type ApprovalNotificationRow, ApprovalRows, type NewApproval } from './approval-rows.ts';
import { firstFree, freeNumbers, UseRows, withReserved } from './approval-uses.ts';
import { type Write, WriteRows } from './writes.ts';

interface UseRequest {
  readonly approval: string;
  /** The use number that appeared free. */
  readonly number: number;
  /** For a checksum list, the only numbers that the request can have. */
  readonly lines?: readonly number[];
  /** The total number of uses allowed. */
  readonly uses: number;
  readonly at: number;
  /** These refer to `number`, so they are applied only if that number is reserved. */
  readonly writes: readonly Write[];
  readonly notice: ApprovalNotificationRow | undefined;
}

interface Tally {
  readonly id: string;
  readonly isApproved: boolean;
  /** The positions of all votes whose keys are no longer enrolled. Undefined keeps the stored flags. */
  readonly lost: readonly string[] | undefined;
  /** The time for the notification, or undefined to send none. */
  readonly toldAt: number | undefined;
}

/** The position of a vote's audit entry, in the format of `placeOf`. */
const PLACE = `origin || ' ' || leaf`;
const LISTED = '(SELECT value FROM json_each(?))';

export class SharedApprovalRows {
  readonly #store: StateStore;
  readonly #approvals: ApprovalRows;
  readonly #uses: UseRows;
  readonly #writer: WriteRows;

  constructor(store: StateStore) {
    this.#store = store;
    this.#approvals = new ApprovalRows(store);
    this.#uses = new UseRows(store);
    this.#writer = new WriteRows(store);
  }

  /** Atomically opens an audited approval, unless an identical request is open. Returns the open one's id. */
  publish(
    row: NewApproval,
    attachment: Uint8Array | undefined,
    leaf: number,
    notice: ApprovalNotificationRow | undefined,
  ): string {
    return this.#store.transaction(() => {
      const first = this.#store
        .sql(
          `SELECT id FROM approval WHERE request_key = ? AND state IN ('open', 'approved') AND opened_leaf IS NOT NULL
           ORDER BY change LIMIT 1`,
        )
        .get(row.requestKey);
      if (first !== undefined) return String(first['id']);
      this.#approvals.insert(row, attachment);
      this.#approvals.open(row.id, leaf, notice);
      return row.id;
    });
  }

  /**
   * Reserves `number`, or the next free use if a peer was first, because a retrying caller could starve. Returns the
   * number, or undefined if the approval is closed or exhausted.
   */
  takeUse({ approval, number, lines, uses, at, writes, notice }: UseRequest): number | undefined {
    return this.#store.transaction(() => {
      const count = this.#uses.ofOpen(approval);
      if (count === undefined) return undefined;
      const [next] = freeNumbers(count, uses, 1);
      const isFree = next !== undefined && number <= uses && withReserved(count, [number]);
      const taken = lines ? firstFree(count, lines) : isFree ? number : next;
      const after = taken === undefined ? count : withReserved(count, [taken], true)!;
      this.#uses.put(approval, after);
      if (taken === number) this.#writer.within(writes);
      if (taken !== undefined && notice !== undefined) this.#approvals.putNotices([notice]);
      if (next === undefined || after.used >= uses) {
        const ending = { state: 'used', reason: '', by: '', at };
        this.#approvals.close([{ id: approval, from: ['open', 'approved'], ending, notice: undefined }]);
      }
      return taken;
    });
  }

  /**
   * Stores a vote count, and returns the positions of newly lost votes. If several brokers report the same count, only
   * the first changes the row and queues a notification.
   */
  tally({ id, isApproved, lost, toldAt }: Tally): readonly string[] {
    return this.#store.transaction(() => {
      const state = this.#approvals.find(id)?.state;
      if (state !== 'open' && state !== 'approved') return [];
      const flipped =
        lost === undefined
          ? []
          : this.#store
              .sql(
                `UPDATE approval_vote SET lost = NOT lost WHERE approval = ? AND leaf IS NOT NULL
                 AND lost <> (${PLACE} IN ${LISTED}) RETURNING ${PLACE} AS place, lost`,
              )
              .all(id, JSON.stringify(lost));
      if (flipped.length === 0 && isApproved === (state === 'approved')) return [];
      const newlyLost = flipped.flatMap((vote) => (vote['lost'] === 0 ? [] : String(vote['place'])));
      const kind =
        newlyLost.length > 0 ? 'vote-lost' : isApproved && state === 'open' ? 'approved' : undefined;
      const notice =
        kind === undefined || toldAt === undefined ? undefined : { approval: id, kind, at: toldAt };
      this.#approvals.recount([{ id, isApproved, notice }]);
      return newlyLost;
    });
  }

  lostVotes(): readonly { readonly approval: string; readonly place: string }[] {
    return this.#store.sql(`SELECT approval, ${PLACE} AS place FROM approval_vote WHERE lost`).all() as {
      approval: string;
      place: string;
    }[];
  }

  /**
   * Returns up to 1,000 approvals that were closed, or expired unopened, before the given time. The most recently
   * changed approval is excluded: brokers use `change` as a cursor, so it must never decrease.
   */
  forgettable(before: number): readonly string[] {
    return this.#store
      .sql(
        `SELECT id FROM approval WHERE change < (SELECT max(change) FROM approval)
         AND (closed_at > 0 AND closed_at < ?1 OR opened_leaf IS NULL AND not_after < ?1) ORDER BY change LIMIT 1000`,
      )
      .all(before)
      .map(({ id }) => String(id));
  }

  forget(before: number): void {
    this.#approvals.remove(this.forgettable(before));
  }
}
