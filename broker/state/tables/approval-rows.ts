/** Stores approvals, their votes, and their undelivered notifications. */

import { decodeQuorumColumn, encodeApproval } from '../encodings/approval-facts.ts';
import type { StateStore } from '../sqlite/database.ts';
import type { Port } from '../sqlite/port.ts';
import {
  type ApprovalEnding,
  freeNumbers,
  NEXT_CHANGE,
  type UseCount,
  UseRows,
  withReserved,
} from './approval-uses.ts';
import { LogRows } from './log-rows.ts';
import { type Write, WriteRows } from './writes.ts';

/** The recorded claims of one token or hardware report. */
export type ClaimSet = {
  readonly issuer: string;
  readonly claims: Readonly<Record<string, string>>;
  readonly isSubject?: true;
};

/** The unsigned facts about the request that opened an approval. */
export type OpeningFacts = {
  readonly claimSets: readonly ClaimSet[];
  readonly digest?: string;
  /** Digests by which a repeat is recognised. The attachment that they come from is deleted when the request closes. */
  readonly substance?: readonly string[];
};

/** One approval request. The row is not authoritative: the signatures and the audit log are. */
export interface ApprovalRow extends UseCount {
  readonly id: string;
  /** The deduplication key, which identical requests share. */
  readonly requestKey: string;
  /** The document that approvers sign, in canonical form. */
  readonly act: string;
  readonly catalogEntry: string;
  /** `Quorum` as JSON. */
  readonly quorum: string;
  readonly facts?: OpeningFacts | undefined;
  readonly state: string;
  /** The requester's justification, or empty. */
  readonly why: string;
  readonly reason: string;
  readonly closedBy: string;
  /** Unix milliseconds, like the next two. `closedAt` is 0 until the approval is closed. */
  readonly openedAt: number;
  readonly notAfter: number;
  readonly closedAt: number;
  /** A sequence number that increases with every change to any approval. */
  readonly change: number;
  /** The leaf index of the opening audit entry. Until that is durable, this is null and the approval is not open. */
  readonly openedLeaf: number | null;
}

export type NewApproval = Omit<
  ApprovalRow,
  'state' | 'change' | keyof UseCount | 'closedAt' | 'closedBy' | 'reason' | 'openedLeaf'
>;

export interface ApprovalClosing {
  readonly id: string;
  /** The states from which it may be closed. */
  readonly from: readonly string[];
  readonly ending: ApprovalEnding;
  /** Queued only if this call closes the approval. */
  readonly notice: ApprovalNotificationRow | undefined;
  /** If the approval is already exhausted, this is stored as its reason, so that a released use cannot reopen it. */
  readonly orIfUsed?: string | undefined;
}

export interface ApprovalVoteRow {
  readonly approval: string;
  /** Counts from 1 within each approval. */
  readonly number: number;
  readonly approver: string;
  /** `ApproverKey` and `DatedSignature` as JSON. */
  readonly key: string;
  readonly signature: string;
  /** The leaf index of the vote's audit entry. Until that is durable, this is null and the vote does not count. */
  readonly leaf: number | null;
  /** The origin of the audit log that has the entry. If empty or absent, the origin in the approval request. */
  readonly origin?: string | undefined;
}

export interface ApprovalNotificationRow {
  readonly approval: string;
  readonly kind: string;
  /** Unix milliseconds. */
  readonly at: number;
}

/** A reservation of several uses of one approval, with the writes that commit atomically with it. */
export interface UseReservationRequest {
  readonly approval: string;
  /** The use numbers that appeared free at the last read. Empty when handing out uses that were reserved earlier. */
  readonly numbers: readonly number[];
  /** The total number of uses allowed. */
  readonly uses: number;
  /** True if the numbers are lines of a checksum list, which can be reserved in any order. */
  readonly canSkip?: boolean;
  /** True if the caller believes that this is the last use. If the row agrees, the approval is closed as used. */
  readonly isLast: boolean;
  readonly at: number;
  readonly writes: readonly Write[];
  readonly notice: ApprovalNotificationRow | undefined;
}

/** `not-free`: one of the numbers is already reserved, but others remain. Only `taken` reserves uses. */
export interface UseReservationResult {
  readonly outcome: 'taken' | 'not-free' | 'used-up' | 'closed';
  /** The count before this call. Undefined if the approval is not open. */
  readonly count: UseCount | undefined;
}

export type ApprovalStore = Port<ApprovalRows>;

const COLUMNS = `id, request_key AS requestKey, act, catalog_entry AS catalogEntry, quorum, state, why, reason,
  closed_by AS closedBy, opened_at AS openedAt, not_after AS notAfter, closed_at AS closedAt, used, taken, returned, change,
  opened_leaf AS openedLeaf`;

/** Each method checks and writes in one transaction. A retry after a lost response is not applied twice. */
export class ApprovalRows {
  readonly #store: StateStore;
  readonly #uses: UseRows;
  readonly #writer: WriteRows;

  constructor(store: StateStore) {
    this.#store = store;
    this.#uses = new UseRows(store);
    this.#writer = new WriteRows(store);
  }

  /** Returns the approvals in these states, ordered by `change`. */
  inStates(states: readonly string[]): readonly ApprovalRow[] {
    return this.#rows('state IN (SELECT value FROM json_each(?)) ORDER BY change', JSON.stringify(states));
  }

  find(id: string): ApprovalRow | undefined {
    return this.#rows('id = ?', id)[0];
  }

  changedSince(change: number, limit: number): readonly ApprovalRow[] {
    return this.#rows('change > ? ORDER BY change LIMIT ?', change, limit);
  }

  /** Newest first. */
  changedBefore(change: number, limit: number): readonly ApprovalRow[] {
    return this.#rows('change < ? ORDER BY change DESC LIMIT ?', change, limit);
  }

  closedSince(state: string, at: number): readonly ApprovalRow[] {
    return this.#rows('state = ? AND closed_at >= ? ORDER BY closed_at', state, at);
  }

  /** Returns the rejected approvals, and the expired ones whose reason starts with `prefix`. */
  rejected(prefix: string): readonly ApprovalRow[] {
    return this.#rows(`state = 'rejected' OR state = 'expired' AND instr(reason, ?) = 1`, prefix);
  }

  /** Returns the approvals requested at or after `at`, in any state, oldest first. */
  openedSince(at: number): readonly ApprovalRow[] {
    return this.#rows('opened_at >= ? ORDER BY opened_at', at);
  }

  #rows(where: string, ...values: (string | number)[]): readonly ApprovalRow[] {
    const rows = this.#store
      .sql(`SELECT ${COLUMNS} FROM approval WHERE ${where}`)
      .all(...values) as unknown as ApprovalRow[];
    return rows.map((row) => ({ ...row, ...decodeQuorumColumn<OpeningFacts>(row.quorum) }));
  }

  lastChange(): number {
    return (this.#store.sql(`SELECT ${NEXT_CHANGE} - 1 AS change`).get() as { change: number }).change;
  }

  attachment(id: string): Uint8Array | undefined {
    const row = this.#store.sql('SELECT content FROM approval_attachment WHERE approval = ?').get(id);
    return row === undefined ? undefined : (row as { content: Uint8Array }).content;
  }

  /** Returns the votes on these approvals, ordered by number. */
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
          encodeApproval(row).quorum,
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

  /** Opens the approval once its audit entry is durable. */
  open(id: string, leaf: number, notice?: ApprovalNotificationRow): void {
    this.#store.transaction(() => {
      this.#store
        .sql(`UPDATE approval SET opened_leaf = ?, change = ${NEXT_CHANGE} WHERE id = ?`)
        .run(leaf, id);
      this.#queueNotification(notice);
    });
  }

  /** True for each approval that this call, or an earlier one with a lost response, closed as requested. */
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
    this.#queueNotification(notice);
    return true;
  }

  /**
   * Adds a vote and returns its number, if the approval is open and the approver has no other vote. The votes numbered
   * in `beside` no longer count, and so do not block it.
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

  /** Counts a vote once its audit entry is durable. `isApproved` is true if the quorum is met with this vote. */
  countVote(
    { approval, number, leaf }: Pick<ApprovalVoteRow, 'approval' | 'number'> & { readonly leaf: number },
    isApproved: boolean,
    notice?: ApprovalNotificationRow,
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
      this.#queueNotification(notice);
    });
  }

  /** Updates the approvals that are still open after their set of valid votes has changed, in one transaction. */
  recount(
    all: readonly {
      readonly id: string;
      readonly isApproved: boolean;
      readonly notice: ApprovalNotificationRow | undefined;
    }[],
  ): void {
    this.#store.transaction(() => {
      for (const { id, isApproved, notice } of all) {
        const { changes } = this.#store
          .sql(
            `UPDATE approval SET change = ${NEXT_CHANGE}, state = ? WHERE id = ? AND state IN ('open', 'approved')`,
          )
          .run(isApproved ? 'approved' : 'open', id);
        if (changes === 1) this.#queueNotification(notice);
      }
    });
  }

  /** Processes each reservation independently, in one transaction. */
  takeUses(takings: readonly UseReservationRequest[]): readonly UseReservationResult[] {
    return this.#store.transaction(() => takings.map((taking) => this.#take(taking)));
  }

  #take({
    approval,
    numbers,
    uses,
    canSkip,
    isLast,
    at,
    writes,
    notice,
  }: UseReservationRequest): UseReservationResult {
    const count = this.#uses.ofOpen(approval);
    if (count === undefined) return { outcome: 'closed', count };
    const isExhausted = numbers.length > 0 && freeNumbers(count, uses, 1).length === 0;
    const after = isExhausted ? undefined : withReserved(count, numbers, canSkip);
    if (!isExhausted && (after === undefined || after.used > uses || after.taken > uses))
      return { outcome: 'not-free', count };
    if (after !== undefined) {
      this.#uses.put(approval, after);
      this.#writer.within(writes);
      this.#queueNotification(notice);
    }
    // Close an exhausted approval. Left open, it would block a new identical request.
    if (after === undefined || (isLast && after.used >= uses)) {
      const ending = { state: 'used', reason: '', by: '', at };
      this.#close({ id: approval, from: ['open', 'approved'], ending, notice: undefined });
    }
    return { outcome: isExhausted ? 'used-up' : 'taken', count };
  }

  /** Deletes approvals with their attachments, votes and notifications. */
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

  /** Deletes up to 1,000 approvals closed before the given time, and returns how many. */
  prune(closedBefore: number): number {
    return this.#store.transaction(() => {
      const rows = this.#rows('closed_at > 0 AND closed_at < ? ORDER BY change LIMIT 1000', closedBefore);
      for (const { id } of rows) this.#remove(id);
      return rows.length;
    });
  }

  putNotices(notices: readonly ApprovalNotificationRow[]): void {
    this.#store.transaction(() => {
      for (const notice of notices) this.#queueNotification(notice);
    });
  }

  #queueNotification(notice: ApprovalNotificationRow | undefined): void {
    if (notice !== undefined)
      this.#store
        .sql('INSERT INTO approval_notice (approval, kind, at) VALUES (?, ?, ?) ON CONFLICT DO NOTHING')
        .run(notice.approval, notice.kind, notice.at);
  }

  /** Returns emergency access notifications first, and otherwise the oldest first. */
  notices(limit: number): readonly ApprovalNotificationRow[] {
    return this.#store
      .sql(`SELECT approval, kind, at FROM approval_notice ORDER BY kind = 'emergency-used' DESC, at LIMIT ?`)
      .all(limit) as unknown as ApprovalNotificationRow[];
  }

  removeNotice({ approval, kind, at }: ApprovalNotificationRow): void {
    this.#store
      .sql('DELETE FROM approval_notice WHERE approval = ? AND kind = ? AND at = ?')
      .run(approval, kind, at);
  }

  /** Returns the number of audit entries that these rows are known to be consistent with. */
  progress(): number {
    return new LogRows(this.#store).progress('approvals');
  }

  putProgress(entries: number): void {
    new LogRows(this.#store).putProgress('approvals', entries);
  }
}
