/** Reports the progress of waiting periods, which no request causes. This is only reporting: every use checks the wait. */

import type { ApprovalCloserOptions } from './approval-closer.ts';
import type { OpenApproval } from './open-approvals.ts';
import { awaitStore } from './refusals.ts';
import type { VoteCheck } from './vote-check.ts';

type Options = ApprovalCloserOptions & { readonly votes: VoteCheck };

export class WaitAnnouncer {
  readonly #options: Options;
  /** The approvals whose waiting callers have been woken. */
  readonly #decided = new WeakSet<OpenApproval>();
  /** The start of each approval's last announced wait. */
  readonly #announced = new WeakMap<OpenApproval, number>();

  constructor(options: Options) {
    this.#options = options;
  }

  /** Wakes waiting callers when a wait has ended, or can no longer start. Call it once a second. */
  wakeCallers(): void {
    const { votes, notifier } = this.#options;
    for (const open of this.#withWait()) {
      const { isMet, isTooLate } = votes.progress(open, open.quorum);
      if (!isMet && !isTooLate) this.#decided.delete(open);
      else if (!this.#decided.has(open)) {
        this.#decided.add(open);
        notifier.changed();
      }
    }
  }

  /** Reminds the approvers when a wait starts, so that they can reject in time. @throws Failure; the next call retries */
  async remindApprovers(): Promise<void> {
    const { votes, notifier, store, validity, others } = this.#options;
    if (others?.isLeader === false) return;
    for (const open of this.#withWait()) {
      const { wait } = votes.progress(open, open.quorum);
      if (wait === undefined || this.#announced.get(open) === wait.since) continue;
      if (validity.due(open) !== undefined) continue;
      // The start dates the notification, so that a repeat after a restart has the same id.
      const notice = notifier.row(open.row.id, 'reminder', wait.since);
      if (notice !== undefined) await awaitStore(store.putNotices([notice]));
      this.#announced.set(open, wait.since);
      open.isReminded = true;
    }
  }

  #withWait(): OpenApproval[] {
    return [...this.#options.approvals.values()].filter(({ quorum }) => quorum.waitMs !== undefined);
  }
}
