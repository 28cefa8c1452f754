/**
 * Answers read-only queries on approvals. An approver sees those they may vote on, and a requester sees its own.
 * Each row is read from the state store, so a query fails if the store is unavailable.
 */

import { setImmediate as nextTurn } from 'node:timers/promises';
import type { Quorum } from '../../policy/quorum.ts';
import { spiffeIdOrUndefined } from '../../policy/rule/scope.ts';
import { nearestBranch, seatCount } from '../../policy/rule/seats.ts';
import type { ApprovalRow, ApprovalStore } from '../state/tables/approval-rows.ts';
import { type ApprovalPeers, OPEN_STATES, type OpenApproval, type OpenApprovals } from './open-approvals.ts';
import { awaitStore } from './refusals.ts';
import type { Rejection, RejectionHistory } from './rejection-history.ts';
import {
  type ApprovalRequest,
  type ApprovalState,
  parseApprovalRequest,
} from './request/approval-request.ts';
import { isPending } from './request/outcome-texts.ts';
import type { QuorumProgress } from './signatures/tally.ts';
import type { Validity } from './validity.ts';
import { type ApprovalView, viewOf } from './views/approval-view.ts';
import type { ApprovalNotifier } from './views/notifier.ts';
import type { VoteCheck } from './vote-check.ts';

export interface FrozenWorkloads {
  readonly isWorkloadFrozen: (spiffeId: string) => boolean;
}

interface ListOptions extends FrozenWorkloads {
  readonly store: ApprovalStore;
  readonly approvals: OpenApprovals;
  readonly votes: VoteCheck;
  readonly validity: Validity;
  readonly rejections: RejectionHistory;
  readonly others: ApprovalPeers | undefined;
}

/** An approver's id, or a test that selects the requests that another caller may see. */
export type Viewer = string | ((act: ApprovalRequest) => boolean);

export interface PendingApprovals {
  readonly views: readonly ApprovalView[];
  /** Each is false if the limit left out older approvals of its kind. */
  readonly isOpenComplete: boolean;
  readonly isApprovedComplete: boolean;
}

type Visibility = (request: Pick<Rejection, 'act' | 'groups'>) => boolean;

export interface RecentDecisions {
  readonly views: readonly ApprovalView[];
  readonly isComplete: boolean;
}

/** Rows per query, and the maximum number of rows scanned for one list. */
const PAGE = 200;
const MAX_SCANNED_ROWS = 20_000;
export const TOO_LATE = 'it is too late for the waiting period to end before the request expires';

export class ApprovalLists {
  readonly #options: ListOptions;

  constructor(options: ListOptions) {
    this.#options = options;
  }

  /** Only an approver learns of earlier rejections: a requester's could be those of another run. */
  view(row: ApprovalRow, approver: string | undefined): Promise<ApprovalView> {
    return this.#view(row, approver === undefined ? () => false : this.#visibleTo(approver));
  }

  /** Builds the view for a notification, which has only the rejections that all of the request's groups may see. */
  viewForGroups(row: ApprovalRow): Promise<ApprovalView> {
    const { groups } = JSON.parse(row.quorum) as Quorum;
    return this.#view(row, (rejection) => groups.every((group) => rejection.groups.includes(group)));
  }

  async #view(row: ApprovalRow, maySee: Visibility): Promise<ApprovalView> {
    const [view] = await this.#views([row], maySee);
    if (view === undefined) throw new Error('a row has no view');
    return view;
  }

  #visibleTo(viewer: Viewer): Visibility {
    if (typeof viewer !== 'string') return ({ act }) => viewer(act);
    return (request) => this.#options.votes.mayVoteOn(viewer, request);
  }

  /** Builds views under the active policy. A row alone does not show whether the approval has its quorum. */
  async #views(rows: readonly ApprovalRow[], maySee: Visibility): Promise<readonly ApprovalView[]> {
    // The common case in `changes`: most changed rows concern other approvers.
    if (rows.length === 0) return [];
    const { store, approvals, votes, rejections, others } = this.#options;
    const cast = Map.groupBy(
      await awaitStore(store.votes(rows.map(({ id }) => id))),
      ({ approval }) => approval,
    );
    if (others !== undefined) await others.refresh();
    return rows.map((row) => {
      const open = approvals.get(row.id);
      const quorum = JSON.parse(row.quorum) as Quorum;
      const progress = open && votes.progress(open, quorum);
      const status = this.#status(row, open, progress);
      const used = row.used - (open?.drawn.length ?? 0);
      const own = viewOf(
        { ...row, used },
        status,
        quorum,
        cast.get(row.id) ?? [],
        progress,
        open && votes.lostReasons(open),
        this.#nearestSize(quorum, cast.get(row.id) ?? []),
      );
      const view = { ...own, ...rejections.of(row, own.act, maySee) };
      return open?.facts === undefined ? view : { ...view, actors: votes.requesters(open).claimSets };
    });
  }

  #status(
    row: ApprovalRow,
    open: OpenApproval | undefined,
    progress: QuorumProgress | undefined,
  ): Pick<ApprovalView, 'state' | 'blocked'> {
    if (open === undefined) return { state: row.state as ApprovalState, blocked: '' };
    if (this.#options.validity.hasEnded(open)) return { state: 'expired', blocked: '' };
    const blocked = progress?.isTooLate ? TOO_LATE : this.#blocked(open.act);
    return { state: progress?.isMet && blocked === '' ? 'approved' : 'open', blocked };
  }

  /** Returns the size of the branch that the votes came nearest to, whether or not they still count. */
  #nearestSize({ any, approvals }: Quorum, cast: readonly { readonly approver: string }[]): number {
    if (any === undefined) return approvals;
    const voters = cast.map(({ approver }) => approver);
    return seatCount(nearestBranch(any, voters, this.#options.votes.context().policy).branch);
  }

  /** Returns why no votes would make the request usable now, or ''. Key use enforces the freeze; this only reports it. */
  #blocked({ requester, onBehalfOf }: ApprovalRequest): string {
    const isFrozen = (name: string): boolean =>
      spiffeIdOrUndefined(name) !== undefined && this.#options.isWorkloadFrozen(name);
    if (isFrozen(requester)) return 'the requester is frozen';
    if (onBehalfOf !== undefined && isFrozen(onBehalfOf.subject)) return 'the subject is frozen';
    return '';
  }

  /** Lists the open approvals that `viewer` may see, newest first. */
  async list(viewer: Viewer, limit: number): Promise<readonly ApprovalView[]> {
    await this.#options.others?.catchUp();
    return this.#openViews(viewer, this.#newestOpen(viewer), limit);
  }

  /** Like `list`, but the waiting and the approved ones each have the limit, so that neither can hide the other. */
  async pending(viewer: Viewer, limit: number): Promise<PendingApprovals> {
    await this.#options.others?.catchUp();
    const all = this.#newestOpen(viewer);
    const waiting = all.filter(({ isApproved }) => !isApproved);
    const approved = all.filter(({ isApproved }) => isApproved);
    const beyond = new Set([...waiting.slice(limit), ...approved.slice(limit)]);
    const listed = all.filter((open) => !beyond.has(open));
    return {
      views: await this.#openViews(viewer, listed, listed.length),
      isOpenComplete: waiting.length <= limit,
      isApprovedComplete: approved.length <= limit,
    };
  }

  /** Lists the latest approvals in any state. Incomplete if the scan limit left older rows unread. */
  async history(viewer: Viewer, limit: number): Promise<RecentDecisions> {
    await this.#options.others?.catchUp();
    const { rows, isComplete } = await this.#scan(viewer, limit, () => true);
    return { views: await this.#views(rows, this.#visibleTo(viewer)), isComplete };
  }

  /** Lists the latest closed approvals. Incomplete if the scan limit left older rows unread. */
  async recent(approver: string, limit: number): Promise<RecentDecisions> {
    await this.#options.others?.catchUp();
    const { rows, isComplete } = await this.#scan(approver, limit, ({ state }) => !isPending(state));
    return { views: await this.#views(rows, this.#visibleTo(approver)), isComplete };
  }

  /** Returns the approval only to its requester or to an approver who may vote on it. */
  async get(
    id: string,
    who: { readonly approver?: string | undefined; readonly spiffeId?: string | undefined },
  ): Promise<ApprovalView | undefined> {
    await this.#options.others?.catchUp();
    const row = await awaitStore(this.#options.store.find(id));
    if (row === undefined || row.openedLeaf === null) return undefined;
    const isTheirs = who.spiffeId !== undefined && parseApprovalRequest(row.act).requester === who.spiffeId;
    const mayVote = who.approver !== undefined && this.#maySee(who.approver, row);
    return isTheirs || mayVote ? this.view(row, who.approver) : undefined;
  }

  /** `who` is an approver's id, or the requester. */
  async attachment(id: string, who: string | { readonly spiffeId: string }): Promise<Uint8Array | undefined> {
    const view = await this.get(id, typeof who === 'string' ? { approver: who } : who);
    return view && (await awaitStore(this.#options.store.attachment(id)));
  }

  /** Long-polls for changes after `cursor` that `approver` may see. Returns an empty list if `signal` aborts first. */
  async changes(
    approver: string,
    cursor: number,
    signal: AbortSignal,
    notifier: ApprovalNotifier,
  ): Promise<{ readonly views: readonly ApprovalView[]; readonly cursor: number }> {
    const { others } = this.#options;
    for (let from = cursor; ;) {
      if (others !== undefined && !signal.aborted) await others.catchUp();
      const seen = notifier.changes;
      const rows = await awaitStore(this.#options.store.changedSince(from, PAGE));
      const visible = rows.filter((row) => this.#maySee(approver, row));
      const views = await this.#views(visible, this.#visibleTo(approver));
      from = rows.at(-1)?.change ?? from;
      if (views.length > 0 || signal.aborted) return { views, cursor: from };
      if (rows.length === 0) await notifier.nextChange(seen, signal);
      // Yield between pages, so that a scan from an old cursor does not block other requests.
      else await nextTurn();
    }
  }

  cursor(): Promise<number> {
    return awaitStore(this.#options.store.lastChange());
  }

  /** A row stays hidden until its `Approvals.Open` audit entry is durable. */
  #maySee(viewer: Viewer, row: ApprovalRow): boolean {
    if (row.openedLeaf === null) return false;
    if (typeof viewer !== 'string') return viewer(parseApprovalRequest(row.act));
    return this.#options.votes.mayVoteOn(viewer, JSON.parse(row.quorum) as Quorum);
  }

  /** Selects in memory, because reading every open row in one query would block other requests. */
  #newestOpen(viewer: Viewer): OpenApproval[] {
    const maySee = this.#visibleTo(viewer);
    const all = [...this.#options.approvals.values()];
    return all.filter(({ act, quorum }) => maySee({ act, groups: quorum.groups })).reverse();
  }

  async #openViews(viewer: Viewer, all: readonly OpenApproval[], limit: number) {
    const { store } = this.#options;
    const rows: ApprovalRow[] = [];
    for (const open of all) {
      if (rows.length >= limit) break;
      const row = await awaitStore(store.find(open.row.id));
      if (row && OPEN_STATES.some((state) => state === row.state) && this.#maySee(viewer, row))
        rows.push(row);
    }
    rows.sort((a, b) => b.change - a.change);
    return this.#views(rows, this.#visibleTo(viewer));
  }

  /** Reads the newest rows first, and yields between pages so that other requests are not blocked. */
  async #scan(viewer: Viewer, limit: number, isWanted: (row: ApprovalRow) => boolean) {
    const rows: ApprovalRow[] = [];
    let before = Number.MAX_SAFE_INTEGER;
    for (let seen = 0; seen < MAX_SCANNED_ROWS; seen += PAGE) {
      const page = await awaitStore(this.#options.store.changedBefore(before, PAGE));
      rows.push(...page.filter((row) => isWanted(row) && this.#maySee(viewer, row)));
      if (rows.length >= limit || page.length < PAGE) return { rows: rows.slice(0, limit), isComplete: true };
      before = page.at(-1)!.change;
      await nextTurn();
    }
    return { rows, isComplete: false };
  }
}
