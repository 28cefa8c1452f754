/**
 * How approvals end: closed by people, by time, or because another policy gives their rule another meaning. Also reminds once
 * of those that soon are over, and forgets what was closed long ago.
 *
 * Owns which policy was looked at last, how often it ran, and what has to be done again. Closing takes time, and its answer can
 * get lost: from the call on nothing is done under the approval, and the store is asked until it answers.
 */

import type { ApprovalPolicy } from '../../policy/quorum.ts';
import type { AuditLog } from '../audit/entry/entry.ts';
import { isDiskFull } from '../common/errors/disk-full.ts';
import { notDurable } from '../state/restriction-writes.ts';
import type { ApprovalRow, ApprovalStore } from '../state/tables/approval-rows.ts';
import { type AskingQuota, howEnded } from './asking-quota.ts';
import { type Actor, closeDraft, OPERATIONS } from './audit/approval-entries.ts';
import {
  type Ending,
  OPEN_STATES,
  type OpenApproval,
  type OpenApprovals,
  UNSETTLED_STATES,
} from './open-approvals.ts';
import { answered, appended } from './refusals.ts';
import { OVER, type Validity, type ValidityOptions, VOID } from './validity.ts';
import type { Notices } from './views/notices.ts';

export interface EndingOptions extends ValidityOptions {
  readonly store: ApprovalStore;
  readonly approvals: OpenApprovals;
  readonly validity: Validity;
  readonly quota: AskingQuota;
  readonly notices: Notices;
  readonly audit: Pick<AuditLog, 'append'>;
  /** How long what was closed can still be looked at, milliseconds. */
  readonly retentionMs: number;
}

/** Runs from one look at what was closed long ago to the next. */
const PRUNE_RUNS = 600;
/** The last part of the time that an approval has, one in so many: then it is to be reminded of. */
const REMINDER_SHARE = 5;

export class Endings {
  readonly #options: EndingOptions;
  #seenPolicy: ApprovalPolicy | undefined;
  /** What the state or the log does not say yet, and has to. */
  readonly #unfinished = new Map<string, () => Promise<unknown>>();
  #runs = 0;

  constructor(options: EndingOptions) {
    this.#options = options;
  }

  /** It is at its end, whatever the store answers. @throws Failure BUSY when its row cannot say so yet */
  async end(open: OpenApproval, ending: Ending): Promise<void> {
    open.ending ??= ending;
    await this.#closeRows([open]);
  }

  /**
   * People end it, also where its last use is out, or is taken at this moment: that use must not find it open when it comes
   * back. It has ended when the store says so, which hears one of several first.
   *
   * @param approver undefined: who asked takes it back
   * @returns whether it is closed like this, and not in another way
   * @throws Failure BUSY: perhaps it is closed; AUDIT_UNAVAILABLE, AUDIT_INCONSISTENT: it is. `repeat` does what is left
   */
  close(
    open: OpenApproval,
    ending: Ending & { readonly state: 'rejected' | 'withdrawn' },
    actor: Actor,
    approver: string | undefined,
  ): Promise<boolean> {
    const { store, notices, clock, approvals, quota, audit, others } = this.#options;
    const { row, act } = open;
    const by = approver ?? actor.spiffeId;
    const at = clock.now();
    const name = JSON.stringify([row.id, ending, by]);
    // In a cluster the pause is counted from the row, at every broker; and nobody knows whether a last use is still out.
    let isCounted = others !== undefined;
    const orIfUsed =
      others && `it was ${ending.state} after its last use was taken: nothing more is done under it`;
    let isLogged = false;
    const log = async (): Promise<void> => {
      const operation = ending.state === 'rejected' ? OPERATIONS.reject : OPERATIONS.withdraw;
      if (!isLogged)
        await appended(audit, closeDraft(operation, row.id, act, actor, approver, ending.reason));
      isLogged = true;
    };
    const closing = this.insist(name, async () => {
      open.closings.add(name);
      // Once its uses have run it is too late. Whether an earlier call has closed it, the store says all the same.
      const states = open.out.size > 0 ? UNSETTLED_STATES : OPEN_STATES;
      const from = approvals.unsettled(row.id) === open || others !== undefined ? states : [];
      const notice = notices.row(row.id, ending.state, at);
      const [isClosed] = await answered(
        store.close([{ id: row.id, from, ending: { ...ending, by, at }, notice, orIfUsed }]),
      );
      const found = isClosed === true ? undefined : await answered(store.find(row.id));
      open.closings.delete(name);
      if (isClosed === true) this.#ended(open, ending);
      else this.#follow(open, found);
      notices.changed();
      if (isClosed !== true) return false;
      if (!isCounted) quota.countEnding(act, at, howEnded(ending.state, ending.reason));
      isCounted = true;
      await log();
      return true;
    });
    return closing.catch(async (error: unknown) => {
      if (others !== undefined || !open.closings.has(name) || !isDiskFull(error)) throw error;
      // `closings` blocks the approval in memory. After a restart only the entry shows that its row is out of date.
      await Promise.allSettled([log()]);
      throw notDurable(`the approval is ${ending.state}`, error);
    });
  }

  /** Does what has to be done: where it fails, `repeat` does it again. `name`: the same for the same. @throws what it throws */
  async insist<T>(name: string, step: () => Promise<T>): Promise<T> {
    this.#unfinished.delete(name);
    try {
      return await step();
    } catch (error) {
      this.#unfinished.set(name, step);
      throw error;
    }
  }

  /** What failed before. @throws Failure the next call does what this one did not */
  async repeat(): Promise<void> {
    for (const [name, step] of [...this.#unfinished]) {
      await this.insist(name, step);
      this.#options.notices.changed();
    }
  }

  /** Those that have ended and are here still. What the store has closed in another way is not open either. */
  async #closeRows(all: readonly OpenApproval[]): Promise<void> {
    if (all.length === 0) return;
    const { store, notices, clock, approvals } = this.#options;
    const at = clock.now();
    const closings = all.map(({ row: { id }, ending = OVER }) => ({
      id,
      from: OPEN_STATES,
      ending: { ...ending, by: 'lastmile', at },
      notice: notices.row(id, ending.state, at),
    }));
    await answered(store.close(closings));
    for (const open of all) approvals.forget(open);
    notices.changed();
  }

  /** It may be closed by now. @throws Failure BUSY: it still may be */
  async readAgain(open: OpenApproval): Promise<void> {
    this.#follow(open, await answered(this.#options.store.find(open.row.id)));
  }

  #follow(open: OpenApproval, row: ApprovalRow | undefined): void {
    // Whoever is closing it now will know better than this answer.
    if (open.closings.size > 0) return;
    if (row === undefined) this.#ended(open, { state: 'expired', reason: 'it is not known any more' });
    else if (row.state === 'used') this.#options.approvals.exhaust(open);
    else if (!OPEN_STATES.includes(row.state as 'open')) this.#ended(open, row as Ending);
  }

  #ended(open: OpenApproval, ending: Ending): void {
    open.ending ??= ending;
    this.#options.approvals.forget(open);
  }

  /**
   * What another policy has voided stays void, also when the one before it comes back within the second: it is so from the
   * turn of the event loop in which the policy is seen.
   *
   * @throws Failure BUSY when their rows cannot say so yet
   */
  async followPolicy(): Promise<void> {
    const { approvals, validity, notices, others } = this.#options;
    const policy = this.#options.policy();
    if (policy === this.#seenPolicy) return;
    for (const open of [...approvals.values(), ...approvals.spent()]) {
      if (validity.isVoid(open)) open.ending ??= VOID;
      open.isOfOtherPolicy &&= !validity.fits(open);
    }
    // In a cluster the next run closes them: a request that needs no approval comes here too, and waits for no database.
    if (others === undefined)
      await this.#closeRows([...approvals.values()].filter(({ ending }) => ending !== undefined));
    this.#seenPolicy = policy;
    // Other people may be asked now.
    notices.changed();
  }

  /** Once a second. @throws Failure BUSY: the next run does what this one did not */
  async run(): Promise<void> {
    const { store, approvals, validity, notices, quota, clock, others } = this.#options;
    const isSteward = others?.isSteward ?? true;
    const now = clock.now();
    const all = [...approvals.values()];
    await this.followPolicy();
    for (const open of all) if (isSteward && validity.isCertainlyOver(open)) open.ending ??= OVER;
    await this.#closeRows([...approvals.values()].filter(({ ending }) => ending !== undefined));
    const due = all.filter((open) => isSteward && approvals.stands(open) && isReminderDue(open, now));
    const reminders = due.flatMap(({ row }) => notices.row(row.id, 'reminder', row.notAfter) ?? []);
    if (reminders.length > 0) await answered(store.putNotices(reminders));
    for (const open of due) open.isReminded = true;
    // Beyond their time it no longer matters whether their last use comes back.
    for (const open of approvals.spent()) if (validity.isCertainlyOver(open)) approvals.settled(open);
    if (others === undefined && this.#runs++ % PRUNE_RUNS === 0) {
      await answered(store.prune(now - this.#options.retentionMs));
      quota.sweep(now);
    }
  }
}

function isReminderDue({ isReminded, isApproved, row }: OpenApproval, now: number): boolean {
  if (isReminded || isApproved) return false;
  const { openedAt, notAfter } = row;
  return now >= notAfter - (notAfter - openedAt) / REMINDER_SHARE;
}
