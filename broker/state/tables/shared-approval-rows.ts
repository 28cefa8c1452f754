/** Steps on approvals that only the brokers of a cluster take: each settles what a single broker knows from its own memory. */

import type { StateStore } from '../sqlite/database.ts';
import { type ApprovalNoticeRow, ApprovalRows, type NewApproval } from './approval-rows.ts';
import { freeNumbers, UseRows, withTaken } from './approval-uses.ts';
import { type Write, WriteRows } from './writes.ts';

interface SharedTaking {
  readonly approval: string;
  /** The one that seems free. */
  readonly number: number;
  /** The whole budget. */
  readonly uses: number;
  readonly at: number;
  /** They name `number`, and are written only where that is taken. */
  readonly writes: readonly Write[];
  readonly notice: ApprovalNoticeRow | undefined;
}

interface Tally {
  readonly id: string;
  readonly isApproved: boolean;
  /** Places of all its votes whose keys are enrolled no more; undefined: as it is said already. */
  readonly lost: readonly string[] | undefined;
  /** The time of its notice; undefined: there is nobody to tell. */
  readonly toldAt: number | undefined;
}

/** Of a vote's entry: as `placeOf` says it. */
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

  /**
   * Opens an approval whose entry is durable, unless the same request has one: no broker leaves a row half done.
   *
   * @returns the id of the one that the request has now
   */
  publish(
    row: NewApproval,
    attachment: Uint8Array | undefined,
    leaf: number,
    notice: ApprovalNoticeRow | undefined,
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
   * Takes one use. Where another broker was faster it is the next that is free: who only tried again could be late each time.
   *
   * @returns its number; undefined: the approval is closed, or used up
   */
  takeUse({ approval, number, uses, at, writes, notice }: SharedTaking): number | undefined {
    return this.#store.transaction(() => {
      const count = this.#uses.ofOpen(approval);
      if (count === undefined) return undefined;
      const [next] = freeNumbers(count, uses, 1);
      const taken = next !== undefined && number <= uses && withTaken(count, [number]) ? number : next;
      const after = taken === undefined ? count : withTaken(count, [taken])!;
      this.#uses.put(approval, after);
      if (taken === number) this.#writer.within(writes);
      if (taken !== undefined && notice !== undefined) this.#approvals.putNotices([notice]);
      if (taken === undefined || after.used >= uses) {
        const ending = { state: 'used', reason: '', by: '', at };
        this.#approvals.close([{ id: approval, from: ['open', 'approved'], ending, notice: undefined }]);
      }
      return taken;
    });
  }

  /**
   * Says how the votes on an open approval count. Of several who say the same, the first changes it and has it told.
   *
   * @returns the places of the votes that were not said to be lost before
   */
  tally({ id, isApproved, lost, toldAt }: Tally): readonly string[] {
    return this.#store.transaction(() => {
      const state = this.#approvals.find(id)?.state;
      if (state !== 'open' && state !== 'approved') return [];
      const turned =
        lost === undefined
          ? []
          : this.#store
              .sql(
                `UPDATE approval_vote SET lost = NOT lost WHERE approval = ? AND leaf IS NOT NULL
                 AND lost <> (${PLACE} IN ${LISTED}) RETURNING ${PLACE} AS place, lost`,
              )
              .all(id, JSON.stringify(lost));
      if (turned.length === 0 && isApproved === (state === 'approved')) return [];
      const gone = turned.flatMap((vote) => (vote['lost'] === 0 ? [] : String(vote['place'])));
      const kind = gone.length > 0 ? 'vote-lost' : isApproved && state === 'open' ? 'approved' : undefined;
      const notice =
        kind === undefined || toldAt === undefined ? undefined : { approval: id, kind, at: toldAt };
      this.#approvals.recount([{ id, isApproved, notice }]);
      return gone;
    });
  }

  /** The votes that are said to be lost. */
  lostVotes(): readonly { readonly approval: string; readonly place: string }[] {
    return this.#store.sql(`SELECT approval, ${PLACE} AS place FROM approval_vote WHERE lost`).all() as {
      approval: string;
      place: string;
    }[];
  }

  /**
   * Up to 1,000 that can be forgotten: closed before, or never opened and over before. Never the one that changed last: brokers
   * follow each other by `change`, which must not go back.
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
