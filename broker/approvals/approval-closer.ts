/**
 * Closes approvals on rejection, withdrawal, expiry or a policy change that voids them. Also sends one reminder before
 * expiry and prunes old closed approvals.
 *
 * Closing is asynchronous and the store's response can be lost. The approval is therefore blocked as soon as closing
 * starts, and the write is retried until the store responds.
 */

import type { ApprovalPolicy } from '../../policy/quorum.ts';
import type { AuditLog } from '../audit/entry/entry.ts';
import { isDiskFull } from '../common/errors/disk-full.ts';
import { pruningTime } from '../common/schedule-clock.ts';
import { notDurable } from '../state/restriction-writes.ts';
import type { ApprovalRow, ApprovalStore } from '../state/tables/approval-rows.ts';
import { type Actor, closeDraft, OPERATIONS } from './audit/approval-entries.ts';
import {
  type ApprovalOutcome,
  OPEN_STATES,
  type OpenApproval,
  type OpenApprovals,
  UNSETTLED_STATES,
} from './open-approvals.ts';
import { appendApprovalEntry, awaitStore, REJECTED_DURING_LAST_USE } from './refusals.ts';
import type { RejectionHistory } from './rejection-history.ts';
import type { ApprovalQuota } from './request-quota.ts';
import { EXPIRED_OUTCOME, type Validity, type ValidityOptions } from './validity.ts';
import type { ApprovalNotifier } from './views/notifier.ts';

export interface ApprovalCloserOptions extends ValidityOptions {
  readonly store: ApprovalStore;
  readonly approvals: OpenApprovals;
  readonly validity: Validity;
  readonly quota: ApprovalQuota;
  readonly rejections: RejectionHistory;
  readonly notifier: ApprovalNotifier;
  readonly audit: Pick<AuditLog, 'append'>;
  /** How long a closed approval remains visible. */
  readonly retentionMs: number;
}

const PRUNE_INTERVAL_RUNS = 600;
/** The reminder is due in the last 1/N of the validity period. */
const REMINDER_SHARE = 5;

export class ApprovalCloser {
  readonly #options: ApprovalCloserOptions;
  #seenPolicy: ApprovalPolicy | undefined;
  #seenBase = '';
  /** Failed writes to the state or the audit log that must be retried. */
  readonly #unfinished = new Map<string, () => Promise<unknown>>();
  #runs = 0;

  constructor(options: ApprovalCloserOptions) {
    this.#options = options;
  }

  /** Ends the approval in memory, then closes its row. @throws Failure BUSY; the approval has ended regardless */
  async end(open: OpenApproval, outcome: ApprovalOutcome): Promise<void> {
    open.ending ??= outcome;
    await this.#closeRows([open]);
  }

  /**
   * Rejects or withdraws an approval. This also works while its last use is in flight or being reserved, so that
   * releasing that use cannot reopen it. The store decides which of several concurrent closings wins.
   *
   * @param approver undefined for a withdrawal
   * @returns true if this call closed the approval, false if it was closed in another way
   * @throws Failure BUSY if the outcome is unknown; AUDIT_UNAVAILABLE or AUDIT_INCONSISTENT if it is closed but not yet
   * audited. `repeat` finishes the work.
   */
  close(
    open: OpenApproval,
    outcome: ApprovalOutcome & { readonly state: 'rejected' | 'withdrawn' },
    actor: Actor,
    approver: string | undefined,
  ): Promise<boolean> {
    const { store, notifier, clock, approvals, quota, rejections, audit, others } = this.#options;
    const { row, act } = open;
    const by = approver ?? actor.spiffeId;
    const at = clock.now();
    const name = closingName(row.id, outcome, by);
    // In a cluster each broker derives the cooldown from the row, and cannot tell if a last use is in flight.
    let isCounted = others !== undefined;
    const orIfUsed = others && reasonIfUsed(outcome);
    let isLogged = false;
    const log = async (): Promise<void> => {
      const operation = outcome.state === 'rejected' ? OPERATIONS.reject : OPERATIONS.withdraw;
      if (!isLogged)
        await appendApprovalEntry(audit, closeDraft(operation, row.id, act, actor, approver, outcome.reason));
      isLogged = true;
    };
    const closing = this.runOrQueueRetry(name, async () => {
      open.closings.add(name);
      // Call the store even if all uses have run: it reports whether an earlier attempt closed the row.
      const states = open.out.size > 0 ? UNSETTLED_STATES : OPEN_STATES;
      const from = approvals.unsettled(row.id) === open || others !== undefined ? states : [];
      const notice = notifier.row(row.id, outcome.state, at);
      const [isClosed] = await awaitStore(
        store.close([{ id: row.id, from, ending: { ...outcome, by, at }, notice, orIfUsed }]),
      );
      const found = isClosed === true ? undefined : await awaitStore(store.find(row.id));
      open.closings.delete(name);
      if (isClosed === true) this.#markEnded(open, outcome);
      else this.#applyRow(open, found);
      notifier.changed();
      if (isClosed !== true) return false;
      rejections.add({ ...row, ...outcome, closedBy: by, closedAt: at });
      if (!isCounted) quota.countClosure(act, at, outcome);
      isCounted = true;
      await log();
      return true;
    });
    return closing.catch(async (error: unknown) => {
      if (others !== undefined || !open.closings.has(name) || !isDiskFull(error)) throw error;
      // `closings` blocks the approval in memory. After a restart only the entry shows that its row is out of date.
      await Promise.allSettled([log()]);
      throw notDurable(`the approval is ${outcome.state}`, error);
    });
  }

  /** Completes a `close` that has closed its row, if its audit entry is still missing. @throws Failure */
  async finishClosing(id: string, outcome: ApprovalOutcome, by: string): Promise<void> {
    await this.#retry(closingName(id, outcome, by));
  }

  /** If `step` fails, queues it for `repeat` and rethrows. `name` deduplicates queued steps. */
  async runOrQueueRetry<T>(name: string, step: () => Promise<T>): Promise<T> {
    this.#unfinished.delete(name);
    try {
      return await step();
    } catch (error) {
      this.#unfinished.set(name, step);
      throw error;
    }
  }

  /** Retries the queued steps. @throws Failure; the next call resumes the remaining steps */
  async repeat(): Promise<void> {
    for (const name of [...this.#unfinished.keys()]) await this.#retry(name);
  }

  async #retry(name: string): Promise<void> {
    const step = this.#unfinished.get(name);
    if (step === undefined) return;
    await this.runOrQueueRetry(name, step);
    this.#options.notifier.changed();
  }

  /** Also drops the approvals from memory, even if the store had already closed them differently. */
  async #closeRows(all: readonly OpenApproval[]): Promise<void> {
    if (all.length === 0) return;
    const { store, notifier, clock, approvals } = this.#options;
    const at = clock.now();
    const closings = all.map(({ row: { id }, ending = EXPIRED_OUTCOME }) => ({
      id,
      from: OPEN_STATES,
      ending: { ...ending, by: 'lastmile', at },
      notice: notifier.row(id, ending.state, at),
    }));
    await awaitStore(store.close(closings));
    for (const open of all) approvals.forget(open);
    notifier.changed();
  }

  /** Rereads the row of an approval that may have been closed. @throws Failure BUSY */
  async rereadRow(open: OpenApproval): Promise<void> {
    this.#applyRow(open, await awaitStore(this.#options.store.find(open.row.id)));
  }

  #applyRow(open: OpenApproval, row: ApprovalRow | undefined): void {
    // A closing in progress will get a more recent result than this row.
    if (open.closings.size > 0) return;
    if (row === undefined) this.#markEnded(open, { state: 'expired', reason: 'it no longer exists' });
    else if (row.state === 'used') this.#options.approvals.exhaust(open);
    else if (!OPEN_STATES.includes(row.state as 'open')) this.#markEnded(open, row as ApprovalOutcome);
  }

  #markEnded(open: OpenApproval, outcome: ApprovalOutcome): void {
    open.ending ??= outcome;
    this.#options.approvals.forget(open);
  }

  /**
   * Voids the approvals that a new policy invalidates. They are marked synchronously, so an immediate policy rollback
   * cannot revive them. @throws Failure BUSY if their rows cannot be written yet
   */
  async followPolicy(): Promise<void> {
    const { approvals, validity, notifier, others } = this.#options;
    const policy = this.#options.policy();
    const { basePolicy } = validity;
    if (policy === this.#seenPolicy && basePolicy === this.#seenBase) return;
    for (const open of [...approvals.values(), ...approvals.spent()]) {
      if (validity.isVoid(open)) open.ending ??= validity.voided(open);
      open.isFromOtherPolicy &&= !validity.fits(open);
    }
    // In a cluster the next `run` closes the rows: requests that need no approval must not wait for the database.
    if (others === undefined)
      await this.#closeRows([...approvals.values()].filter(({ ending }) => ending !== undefined));
    this.#seenPolicy = policy;
    this.#seenBase = basePolicy;
    // The set of eligible approvers may have changed.
    notifier.changed();
  }

  /** Called once a second. @throws Failure BUSY; the next call resumes the unfinished work */
  async run(): Promise<void> {
    const { store, approvals, validity, notifier, quota, rejections, clock, others } = this.#options;
    const isLeader = others?.isLeader ?? true;
    const now = clock.now();
    const all = [...approvals.values()];
    await this.followPolicy();
    for (const open of all)
      if (isLeader && validity.isCertainlyExpired(open)) open.ending ??= EXPIRED_OUTCOME;
    await this.#closeRows([...approvals.values()].filter(({ ending }) => ending !== undefined));
    const due = all.filter((open) => isLeader && approvals.stands(open) && isReminderDue(open, now));
    const reminders = due.flatMap(({ row }) => notifier.row(row.id, 'reminder', row.notAfter) ?? []);
    if (reminders.length > 0) await awaitStore(store.putNotices(reminders));
    for (const open of due) open.isReminded = true;
    // After expiry it no longer matters whether the last use is released.
    for (const open of approvals.spent()) if (validity.isCertainlyExpired(open)) approvals.settled(open);
    if (others === undefined && this.#runs++ % PRUNE_INTERVAL_RUNS === 0) {
      const before = pruningTime(clock) - this.#options.retentionMs;
      await awaitStore(store.prune(before));
      rejections.sweep(before);
      quota.sweep(now);
    }
  }
}

function closingName(id: string, { state, reason }: ApprovalOutcome, by: string): string {
  return JSON.stringify([id, state, reason, by]);
}

function reasonIfUsed({ state, reason }: ApprovalOutcome): string {
  if (state === 'rejected') return `${REJECTED_DURING_LAST_USE}${reason}`;
  return `it was ${state} after its last use was taken: nothing more is done under it`;
}

function isReminderDue({ isReminded, isApproved, row, quorum }: OpenApproval, now: number): boolean {
  if (isReminded || isApproved) return false;
  const lastVoteAt = row.notAfter - (quorum.waitMs ?? 0);
  return now >= lastVoteAt - (lastVoteAt - row.openedAt) / REMINDER_SHARE;
}
