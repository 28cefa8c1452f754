/**
 * Keeps the in-memory open approvals in sync with the replicated rows, whichever broker changed them. It reads the
 * local replica synchronously and tracks the last change it has applied.
 */

import type { ApprovalRow, ApprovalRows } from '../../state/tables/approval-rows.ts';
import type { ApprovalRequestsOptions } from '../approval-requests.ts';
import { type ApprovalOutcome, approvalOf, OPEN_STATES, type OpenApproval } from '../open-approvals.ts';
import { type ApprovalRequest, parseApprovalRequest } from '../request/approval-request.ts';
import { voteIdentityOf } from '../signatures/tally.ts';

type Options = Pick<
  ApprovalRequestsOptions,
  'approvals' | 'quota' | 'rejections' | 'votes' | 'validity' | 'notifier' | 'clock'
> & {
  readonly copy: ApprovalRows;
  readonly origin: string;
};

const PAGE = 500;
/** How long the quota remembers requests and their outcomes. */
const HOUR_MS = 3_600_000;

export class ApprovalMirror {
  readonly #options: Options;
  #change = 0;
  readonly #unverified = new Set<OpenApproval>();
  /** Events already counted in the quota, with their times. A row changes several times, but each event counts once. */
  readonly #counted = new Map<string, number>();

  constructor(options: Options) {
    this.#options = options;
  }

  /** Loads the approvals at startup. Writes nothing, because the shared database may be unavailable. */
  async load(): Promise<void> {
    const { copy, clock, quota } = this.#options;
    const since = clock.now() - HOUR_MS;
    this.#change = copy.lastChange();
    for (const row of copy.openedSince(since))
      if (this.#markIfNew(`asked ${row.id}`, row.openedAt))
        quota.countRequest(parseApprovalRequest(row.act), row.openedAt);
    const ended = ['rejected', 'withdrawn'].flatMap((state) => copy.closedSince(state, since));
    for (const row of ended.sort((a, b) => a.closedAt - b.closedAt)) this.#applyRow(row);
    for (const row of copy.inStates(OPEN_STATES)) this.#applyRow(row);
    await this.refresh();
  }

  /** Applies replica changes synchronously, then awaits vote verification. `id` is reread even if unchanged. */
  async refresh(id?: string): Promise<void> {
    const { copy, votes, notifier } = this.#options;
    const before = this.#change;
    for (let rows = copy.changedSince(before, PAGE); rows.length > 0;) {
      for (const row of rows) this.#applyRow(row);
      this.#change = rows.at(-1)!.change;
      rows = rows.length < PAGE ? [] : copy.changedSince(this.#change, PAGE);
    }
    const named = id === undefined ? undefined : copy.find(id);
    if (named !== undefined) this.#applyRow(named);
    if (this.#change !== before) notifier.changed();
    for (const open of [...this.#unverified]) {
      const cast = open.votes;
      await votes.verify(open);
      if (open.votes === cast) this.#unverified.delete(open);
    }
  }

  sweep(now: number): void {
    for (const [name, at] of this.#counted) if (now - at >= HOUR_MS) this.#counted.delete(name);
  }

  #applyRow(row: ApprovalRow): void {
    if (row.openedLeaf === null) return;
    const { approvals, rejections, copy, validity, origin } = this.#options;
    const known = approvals.get(row.id);
    this.#count(row, known?.act ?? parseApprovalRequest(row.act));
    if (!OPEN_STATES.includes(row.state as 'open')) {
      rejections.add(row);
      if (known === undefined) return;
      if (row.state !== 'used') known.ending ??= row as ApprovalOutcome;
      approvals.forget(known);
      return;
    }
    const read = approvalOf(row, copy.votes([row.id]));
    if (known === undefined) {
      read.isFromOtherPolicy = read.act.origin !== origin && !validity.fits(read);
      approvals.add(read);
    } else {
      // Keep the existing vote objects: signature verification is cached by object identity.
      const here = new Set(known.votes.map(voteIdentityOf));
      known.votes = [...known.votes, ...read.votes.filter((vote) => !here.has(voteIdentityOf(vote)))];
      known.isApproved = read.isApproved;
      approvals.reopenApproval(known);
    }
    this.#unverified.add(known ?? read);
  }

  /** Applies rate limits and cooldowns on every broker. Local requests were counted before their row existed. */
  #count({ id, state, reason, openedAt, closedAt }: ApprovalRow, act: ApprovalRequest): void {
    const { quota, origin } = this.#options;
    if (act.origin !== origin && this.#markIfNew(`asked ${id}`, openedAt)) quota.countRequest(act, openedAt);
    if ((state === 'rejected' || state === 'withdrawn') && this.#markIfNew(`ended ${id}`, closedAt))
      quota.countClosure(act, closedAt, { state, reason });
  }

  #markIfNew(name: string, at: number): boolean {
    if (this.#counted.has(name) || this.#options.clock.now() - at >= HOUR_MS) return false;
    this.#counted.set(name, at);
    return true;
  }
}
