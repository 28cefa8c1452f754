/**
 * Announces changes to approvals. External notifications are queued in the state and delivered at least once. Callers
 * that wait inside the broker are woken to check again.
 */

import { setImmediate as nextTurn } from 'node:timers/promises';
import type { Log } from '../../common/telemetry/log.ts';
import type {
  ApprovalNotificationRow,
  ApprovalRow,
  ApprovalStore,
} from '../../state/tables/approval-rows.ts';
import {
  type ApprovalNotification,
  type ApprovalNotificationKind,
  type ApprovalView,
  approvalNotificationOf,
} from './approval-view.ts';

export interface ApprovalNotifierOptions {
  readonly store: ApprovalStore;
  /** Resolves once the receiver has taken responsibility for delivery. If it rejects, the notification is retried. */
  readonly notify?: ((notice: ApprovalNotification) => Promise<void>) | undefined;
  readonly log: Log;
  /** In a cluster only the leader delivers notifications. */
  readonly others?: { readonly isLeader: boolean } | undefined;
}

/** Notifications per query. */
const PAGE = 100;

export class ApprovalNotifier {
  readonly #options: ApprovalNotifierOptions;
  readonly #view: (row: ApprovalRow) => Promise<ApprovalView>;
  readonly #watchers = new Set<() => void>();
  #isDelivering = false;
  #changes = 0;

  constructor(options: ApprovalNotifierOptions, view: (row: ApprovalRow) => Promise<ApprovalView>) {
    this.#options = options;
    this.#view = view;
  }

  /** Returns the outbox row, if notifications are configured. Write it with the change, to survive a crash. */
  row(approval: string, kind: ApprovalNotificationKind, at: number): ApprovalNotificationRow | undefined {
    return this.#options.notify && { approval, kind, at };
  }

  /** A change counter. Read it before checking a condition and pass it to `nextChange`, so that no wakeup is lost. */
  get changes(): number {
    return this.#changes;
  }

  /** Wakes waiting callers and starts delivery. Call it after the change is durable. */
  changed(): void {
    this.#changes++;
    for (const wake of [...this.#watchers]) wake();
    void this.deliver();
  }

  /** Delivers pending notifications. Never rejects: the next call retries any failure. */
  async deliver(): Promise<void> {
    const { notify, store, others } = this.#options;
    if (notify === undefined || this.#isDelivering || others?.isLeader === false) return;
    this.#isDelivering = true;
    try {
      // Drain the queue, so that notifications added meanwhile do not wait for the next tick.
      for (let rows = await store.notices(PAGE); rows.length > 0; rows = await store.notices(PAGE)) {
        for (const row of rows) {
          const approval = await store.find(row.approval);
          if (approval !== undefined) await notify(approvalNotificationOf(row, await this.#view(approval)));
          await store.removeNotice(row);
        }
        await nextTurn();
      }
    } catch (error) {
      this.#options.log('warn', 'could not notify approvers; will retry', {
        error: String(error),
      });
    } finally {
      this.#isDelivering = false;
    }
  }

  /** Resolves once `changes` differs from `seen`, or when `signal` aborts. */
  nextChange(seen: number, signal: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      const done = (): void => {
        this.#watchers.delete(done);
        signal.removeEventListener('abort', done);
        resolve();
      };
      if (signal.aborted || seen !== this.#changes) {
        resolve();
        return;
      }
      this.#watchers.add(done);
      signal.addEventListener('abort', done);
    });
  }
}
