/**
 * What people see of approvals: an approver those that they may vote on, and who asked their own. Nothing here changes
 * an approval. Owns nothing: rows, votes and what is open are asked each time, and a state that is away is a refusal.
 */

import { setImmediate as nextTurn } from 'node:timers/promises';
import type { Quorum } from '../../policy/quorum.ts';
import type { ApprovalRow, ApprovalStore } from '../state/tables/approval-rows.ts';
import { OPEN_STATES, type OpenApprovals, type Others } from './open-approvals.ts';
import { answered } from './refusals.ts';
import { type ApprovalState, parseAct } from './request/act.ts';
import { isQuorate } from './signatures/tally.ts';
import type { Validity } from './validity.ts';
import { type ApprovalView, viewOf } from './views/approval-view.ts';
import type { Notices } from './views/notices.ts';
import type { VoteCheck } from './vote-check.ts';

interface ListOptions {
  readonly store: ApprovalStore;
  readonly approvals: OpenApprovals;
  readonly votes: VoteCheck;
  readonly validity: Validity;
  readonly others?: Others | undefined;
}

/** Rows read at once, and at most for one list. */
const PAGE = 200;
const MAX_LOOKED_AT = 20_000;

export class ApprovalLists {
  readonly #options: ListOptions;

  constructor(options: ListOptions) {
    this.#options = options;
  }

  async view(row: ApprovalRow): Promise<ApprovalView> {
    return (await this.#views([row]))[0]!;
  }

  /** As they are now, by the policy in force: a row alone does not say whether it is approved. */
  async #views(rows: readonly ApprovalRow[]): Promise<readonly ApprovalView[]> {
    // Whoever waits for changes sees most of them for others.
    if (rows.length === 0) return [];
    const { store, approvals, votes, validity, others } = this.#options;
    const cast = Map.groupBy(
      await answered(store.votes(rows.map(({ id }) => id))),
      ({ approval }) => approval,
    );
    if (others !== undefined) await others.refresh();
    return rows.map((row) => {
      const open = approvals.get(row.id);
      const quorum = JSON.parse(row.quorum) as Quorum;
      const counting = open === undefined ? [] : votes.counting(open, quorum);
      let state = row.state as ApprovalState;
      if (open !== undefined) {
        const isOver = validity.due(open) !== undefined;
        state = isOver ? 'expired' : isQuorate(counting, quorum) ? 'approved' : 'open';
      }
      const used = row.used - (open?.drawn.length ?? 0);
      return viewOf(
        { ...row, used },
        state,
        quorum,
        cast.get(row.id) ?? [],
        counting,
        open && votes.objections(open),
      );
    });
  }

  /** For an approver; with `all`, also what was closed, as far back as is looked at. Newest first. */
  async list(approver: string, all: boolean, limit: number): Promise<readonly ApprovalView[]> {
    await this.#options.others?.catchUp();
    const rows: ApprovalRow[] = [];
    for await (const row of all ? this.#newestRows() : await this.#openRows()) {
      if (rows.length >= limit) break;
      if (this.#mayVoteOn(approver, row)) rows.push(row);
    }
    return this.#views(rows);
  }

  /** For an approver who may vote on it, or for who asked. */
  async get(
    id: string,
    who: { readonly approver?: string | undefined; readonly spiffeId?: string | undefined },
  ): Promise<ApprovalView | undefined> {
    await this.#options.others?.catchUp();
    const row = await answered(this.#options.store.find(id));
    if (row === undefined || row.openedLeaf === null) return undefined;
    const isTheirs = who.spiffeId !== undefined && parseAct(row.act).requester === who.spiffeId;
    const mayVote = who.approver !== undefined && this.#mayVoteOn(who.approver, row);
    return isTheirs || mayVote ? this.view(row) : undefined;
  }

  async attachment(id: string, approver: string): Promise<Uint8Array | undefined> {
    return (await this.get(id, { approver })) && (await answered(this.#options.store.attachment(id)));
  }

  /** What has changed for this approver since the cursor; waits for something until the signal fires. */
  async changes(
    approver: string,
    cursor: number,
    signal: AbortSignal,
    notices: Notices,
  ): Promise<{ readonly views: readonly ApprovalView[]; readonly cursor: number }> {
    const { others } = this.#options;
    for (let from = cursor; ; ) {
      if (others !== undefined && !signal.aborted) await others.catchUp();
      const seen = notices.changes;
      const rows = await answered(this.#options.store.changedSince(from, PAGE));
      const views = await this.#views(rows.filter((row) => this.#mayVoteOn(approver, row)));
      from = rows.at(-1)?.change ?? from;
      if (views.length > 0 || signal.aborted) return { views, cursor: from };
      if (rows.length === 0) await notices.nextChange(seen, signal);
      // Who begins far back and may see little of it reads on in turn with everybody else.
      else await nextTurn();
    }
  }

  cursor(): Promise<number> {
    return answered(this.#options.store.lastChange());
  }

  /** What is not on record as asked for is nobody's to see. */
  #mayVoteOn(approver: string, row: ApprovalRow): boolean {
    return (
      row.openedLeaf !== null && this.#options.votes.mayVoteOn(approver, JSON.parse(row.quorum) as Quorum)
    );
  }

  async #openRows(): Promise<readonly ApprovalRow[]> {
    return (await answered(this.#options.store.inStates(OPEN_STATES))).toReversed();
  }

  /** In pages, as far as somebody reads on. */
  async *#newestRows(): AsyncGenerator<ApprovalRow> {
    let before = Number.MAX_SAFE_INTEGER;
    for (let seen = 0; seen < MAX_LOOKED_AT; seen += PAGE) {
      const rows = await answered(this.#options.store.changedBefore(before, PAGE));
      yield* rows;
      if (rows.length < PAGE) return;
      before = rows.at(-1)!.change;
    }
  }
}
