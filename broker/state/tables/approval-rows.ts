/** Approvals, the votes on them, and notices of them that nobody has been told yet. */

import type { StateStore } from '../sqlite/database.ts';
import type { Port } from '../sqlite/port.ts';
import {
  type ApprovalEnding,
  freeNumbers,
  NEXT_CHANGE,
  type UseCount,
  UseRows,
  withTaken,
} from './approval-uses.ts';
import { LogRows } from './log-rows.ts';
import { type Write, WriteRows } from './writes.ts';

/** One request for approvals. What it says has no authority: signatures and the log have. */
export interface ApprovalRow extends UseCount {
  readonly id: string;
  /** What the same request asked again has in common with this one. */
  readonly requestKey: string;
  /** The canonical document. */
  readonly act: string;
  readonly catalogEntry: string;
  /** `Quorum` as JSON. */
  readonly quorum: string;
  readonly state: string;
  /** Why it was asked for, in the words of who did; empty: nobody said. */
  readonly why: string;
  /** Why it was closed. */
  readonly reason: string;
  readonly closedBy: string;
  /** Milliseconds of the Unix epoch; `closedAt` 0: it is not. */
  readonly openedAt: number;
  readonly notAfter: number;
  readonly closedAt: number;
  /** Rises with every change to any approval. */
  readonly change: number;
  /** Leaf index of the entry that opened it; null while that is not durable, and then it is not open. */
  readonly openedLeaf: number | null;
}

export type NewApproval = Omit<
  ApprovalRow,
  'state' | 'change' | keyof UseCount | 'closedAt' | 'closedBy' | 'reason' | 'openedLeaf'
>;

export interface ApprovalClosing {
  readonly id: string;
  /** States that it may leave for this one. */
  readonly from: readonly string[];
  readonly ending: ApprovalEnding;
  /** Written where this closes it. */
  readonly notice: ApprovalNoticeRow | undefined;
  /** Where it is used up instead, this becomes its reason: a use that comes back opens it no more. */
  readonly orIfUsed?: string | undefined;
}

export interface ApprovalVoteRow {
  readonly approval: string;
  /** From 1, by approval. */
  readonly number: number;
  readonly approver: string;
  /** `ApproverKey` and `VoteSignature` as JSON. */
  readonly key: string;
  readonly signature: string;
  /** Of its entry; null while that is not durable, and then it does not count. */
  readonly leaf: number | null;
  /** Of the log that has the entry. Empty or absent: the one that the act names. */
  readonly origin?: string | undefined;
}

/** Something that approvers or others have not been told yet. */
export interface ApprovalNoticeRow {
  readonly approval: string;
  readonly kind: string;
  /** Milliseconds of the Unix epoch. */
  readonly at: number;
}

/** Uses of one approval that are taken together, with all that is written for them. */
export interface UseTaking {
  readonly approval: string;
  /** Those that seem free by what was heard last. None: what was taken before is handed out. */
  readonly numbers: readonly number[];
  /** The whole budget. */
  readonly uses: number;
  /** By what was heard last, the last one is handed out: where the row says so too, it is used up. */
  readonly isLast: boolean;
  readonly at: number;
  readonly writes: readonly Write[];
  readonly notice: ApprovalNoticeRow | undefined;
}

/** `not-free`: somebody else has one of the numbers, and others are left. Nothing is written but where it is `taken`. */
export interface UseAnswer {
  readonly outcome: 'taken' | 'not-free' | 'used-up' | 'closed';
  /** What the row said before; undefined: it is not open. */
  readonly count: UseCount | undefined;
}

export type ApprovalStore = Port<ApprovalRows>;

const COLUMNS = `id, request_key AS requestKey, act, catalog_entry AS catalogEntry, quorum, state, why, reason,
  closed_by AS closedBy, opened_at AS openedAt, not_after AS notAfter, closed_at AS closedAt, used, taken, returned, change,
  opened_leaf AS openedLeaf`;

/**
 * Each method is one step of the store: whoever comes at the same time comes before it or after it, and what it depends on is
 * looked at within it. To ask for the same once more, when an answer got lost, does not do it twice.
 */
export class ApprovalRows {
  readonly #store: StateStore;
  readonly #uses: UseRows;
  readonly #writer: WriteRows;

  constructor(store: StateStore) {
    this.#store = store;
    this.#uses = new UseRows(store);
    this.#writer = new WriteRows(store);
  }

  /** All with these states, by `change`. */
  inStates(states: readonly string[]): readonly ApprovalRow[] {
    return this.#rows('state IN (SELECT value FROM json_each(?)) ORDER BY change', JSON.stringify(states));
  }

  find(id: string): ApprovalRow | undefined {
    return this.#rows('id = ?', id)[0];
  }

  changedSince(change: number, limit: number): readonly ApprovalRow[] {
    return this.#rows('change > ? ORDER BY change LIMIT ?', change, limit);
  }

  /** Those that changed before, the newest first. */
  changedBefore(change: number, limit: number): readonly ApprovalRow[] {
    return this.#rows('change < ? ORDER BY change DESC LIMIT ?', change, limit);
  }

  /** With this state, closed then or later. */
  closedSince(state: string, at: number): readonly ApprovalRow[] {
    return this.#rows('state = ? AND closed_at >= ? ORDER BY closed_at', state, at);
  }

  /** Asked for then or later, whatever became of them, the oldest first. */
  openedSince(at: number): readonly ApprovalRow[] {
    return this.#rows('opened_at >= ? ORDER BY opened_at', at);
  }

  #rows(where: string, ...values: (string | number)[]): readonly ApprovalRow[] {
    return this.#store
      .sql(`SELECT ${COLUMNS} FROM approval WHERE ${where}`)
      .all(...values) as unknown as ApprovalRow[];
  }

  lastChange(): number {
    return (this.#store.sql(`SELECT ${NEXT_CHANGE} - 1 AS change`).get() as { change: number }).change;
  }

  attachment(id: string): Uint8Array | undefined {
    const row = this.#store.sql('SELECT content FROM approval_attachment WHERE approval = ?').get(id);
    return row === undefined ? undefined : (row as { content: Uint8Array }).content;
  }

  /** On any of these approvals, by number. */
  votes(ids: readonly string[]): readonly ApprovalVoteRow[] {
    return this.#store
      .sql(
        `SELECT approval, number, approver, key, signature, leaf, origin FROM approval_vote
         WHERE approval IN (SELECT value FROM json_each(?)) ORDER BY number`,
      )
      .all(JSON.stringify(ids)) as unknown as ApprovalVoteRow[];
  }

  insert(row: NewApproval, attachment: Uint8Array | undefined): void {
    this.#store.transaction(() => {
      this.#store
        .sql(
          `INSERT INTO approval (id, request_key, act, catalog_entry, quorum, state, why, reason, closed_by, opened_at,
             not_after, closed_at, used, taken, change, opened_leaf)
           VALUES (?, ?, ?, ?, ?, 'open', ?, '', '', ?, ?, 0, 0, 0, ${NEXT_CHANGE}, NULL) ON CONFLICT DO NOTHING`,
        )
        .run(
          row.id,
          row.requestKey,
          row.act,
          row.catalogEntry,
          row.quorum,
          row.why,
          row.openedAt,
          row.notAfter,
        );
      if (attachment !== undefined)
        this.#store
          .sql('INSERT INTO approval_attachment (approval, content) VALUES (?, ?) ON CONFLICT DO NOTHING')
          .run(row.id, attachment);
    });
  }

  /** Its entry is durable. */
  open(id: string, leaf: number, notice?: ApprovalNoticeRow): void {
    this.#store.transaction(() => {
      this.#store
        .sql(`UPDATE approval SET opened_leaf = ?, change = ${NEXT_CHANGE} WHERE id = ?`)
        .run(leaf, id);
      this.#note(notice);
    });
  }

  /** For each, whether it is closed like this: now, or by an earlier call whose answer got lost. */
  close(closings: readonly ApprovalClosing[]): readonly boolean[] {
    return this.#store.transaction(() => closings.map((closing) => this.#close(closing)));
  }

  #close({ id, from, ending, notice, orIfUsed }: ApprovalClosing): boolean {
    const { state, reason, by, at } = ending;
    const { changes } = this.#store
      .sql(
        `UPDATE approval SET state = ?, reason = ?, closed_by = ?, closed_at = ?, change = ${NEXT_CHANGE}
         WHERE id = ? AND state IN (SELECT value FROM json_each(?))`,
      )
      .run(state, reason, by, at, id, JSON.stringify(from));
    if (orIfUsed !== undefined) this.#uses.seal(id, orIfUsed, by);
    if (changes === 0)
      return (
        this.#rows('id = ? AND state = ? AND reason = ? AND closed_by = ?', id, state, reason, by).length > 0
      );
    this.#store.sql('DELETE FROM approval_attachment WHERE approval = ?').run(id);
    this.#note(notice);
    return true;
  }

  /**
   * Adds a vote where the approval is open and this approver has no other vote on it.
   *
   * @param beside numbers of this approver's votes that do not count, and stand in nobody's way
   * @returns its number
   */
  addVote(
    { approval, approver, key, signature, origin = '' }: Omit<ApprovalVoteRow, 'number' | 'leaf'>,
    beside: readonly number[],
  ): number | 'closed' | 'voted' {
    return this.#store.transaction(() => {
      if (this.#uses.ofOpen(approval) === undefined) return 'closed';
      const others = this.#store
        .sql(
          `SELECT 1 FROM approval_vote WHERE approval = ? AND approver = ?
           AND number NOT IN (SELECT value FROM json_each(?)) LIMIT 1`,
        )
        .get(approval, approver, JSON.stringify(beside));
      if (others !== undefined) return 'voted';
      const added = this.#store
        .sql(
          `INSERT INTO approval_vote (approval, number, approver, key, signature, origin)
           SELECT ?1, coalesce(max(number), 0) + 1, ?2, ?3, ?4, ?5 FROM approval_vote WHERE approval = ?1 RETURNING number`,
        )
        .get(approval, approver, key, signature, origin);
      return (added as { number: number }).number;
    });
  }

  /** The entry of the vote is durable. `isApproved`: with it, there are as many as it takes. */
  countVote(
    { approval, number, leaf }: Pick<ApprovalVoteRow, 'approval' | 'number'> & { readonly leaf: number },
    isApproved: boolean,
    notice?: ApprovalNoticeRow,
  ): void {
    this.#store.transaction(() => {
      this.#store
        .sql('UPDATE approval_vote SET leaf = ? WHERE approval = ? AND number = ?')
        .run(leaf, approval, number);
      this.#store
        .sql(
          `UPDATE approval SET change = ${NEXT_CHANGE}, state = iif(state = 'open' AND ?, 'approved', state) WHERE id = ?`,
        )
        .run(isApproved ? 1 : 0, approval);
      this.#note(notice);
    });
  }

  /** Other votes count on these approvals than before: a change of each that is still open, all in one sync. */
  recount(
    all: readonly {
      readonly id: string;
      readonly isApproved: boolean;
      readonly notice: ApprovalNoticeRow | undefined;
    }[],
  ): void {
    this.#store.transaction(() => {
      for (const { id, isApproved, notice } of all) {
        const { changes } = this.#store
          .sql(
            `UPDATE approval SET change = ${NEXT_CHANGE}, state = ? WHERE id = ? AND state IN ('open', 'approved')`,
          )
          .run(isApproved ? 'approved' : 'open', id);
        if (changes === 1) this.#note(notice);
      }
    });
  }

  /** All in one sync; each by itself. */
  takeUses(takings: readonly UseTaking[]): readonly UseAnswer[] {
    return this.#store.transaction(() => takings.map((taking) => this.#take(taking)));
  }

  #take({ approval, numbers, uses, isLast, at, writes, notice }: UseTaking): UseAnswer {
    const count = this.#uses.ofOpen(approval);
    if (count === undefined) return { outcome: 'closed', count };
    const isEmpty = numbers.length > 0 && freeNumbers(count, uses, 1).length === 0;
    const after = isEmpty ? undefined : withTaken(count, numbers);
    if (!isEmpty && (after === undefined || after.used > uses || after.taken > uses))
      return { outcome: 'not-free', count };
    if (after !== undefined) {
      this.#uses.put(approval, after);
      this.#writer.within(writes);
      this.#note(notice);
    }
    // Nothing will ever come of it: left open, it would keep a new one from being asked for.
    if (after === undefined || (isLast && after.used >= uses)) {
      const ending = { state: 'used', reason: '', by: '', at };
      this.#close({ id: approval, from: ['open', 'approved'], ending, notice: undefined });
    }
    return { outcome: isEmpty ? 'used-up' : 'taken', count };
  }

  /** They never were. */
  remove(ids: readonly string[]): void {
    this.#store.transaction(() => {
      for (const id of ids) this.#remove(id);
    });
  }

  #remove(id: string): void {
    for (const text of [
      'DELETE FROM approval WHERE id = ?',
      'DELETE FROM approval_attachment WHERE approval = ?',
      'DELETE FROM approval_vote WHERE approval = ?',
      'DELETE FROM approval_notice WHERE approval = ?',
    ])
      this.#store.sql(text).run(id);
  }

  /** Forgets what was closed before; how many. */
  prune(closedBefore: number): number {
    return this.#store.transaction(() => {
      const rows = this.#rows('closed_at > 0 AND closed_at < ? ORDER BY change LIMIT 1000', closedBefore);
      for (const { id } of rows) this.#remove(id);
      return rows.length;
    });
  }

  putNotices(notices: readonly ApprovalNoticeRow[]): void {
    this.#store.transaction(() => {
      for (const notice of notices) this.#note(notice);
    });
  }

  #note(notice: ApprovalNoticeRow | undefined): void {
    if (notice !== undefined)
      this.#store
        .sql('INSERT INTO approval_notice (approval, kind, at) VALUES (?, ?, ?) ON CONFLICT DO NOTHING')
        .run(notice.approval, notice.kind, notice.at);
  }

  /** The oldest first, and uses of emergency access before everything else. */
  notices(limit: number): readonly ApprovalNoticeRow[] {
    return this.#store
      .sql(`SELECT approval, kind, at FROM approval_notice ORDER BY kind = 'emergency-used' DESC, at LIMIT ?`)
      .all(limit) as unknown as ApprovalNoticeRow[];
  }

  removeNotice({ approval, kind, at }: ApprovalNoticeRow): void {
    this.#store
      .sql('DELETE FROM approval_notice WHERE approval = ? AND kind = ? AND at = ?')
      .run(approval, kind, at);
  }

  /** How many entries of the log these rows are known to agree with. */
  progress(): number {
    return new LogRows(this.#store).progress('approvals');
  }

  putProgress(entries: number): void {
    new LogRows(this.#store).putProgress('approvals', entries);
  }
}
