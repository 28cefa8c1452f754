/**
 * Who is told what of approvals: people by notices, durably and once at least; those who wait inside the broker by being
 * woken to look again. Owns who waits; which notices are still to be told is in the rows.
 */

import { setImmediate as nextTurn } from 'node:timers/promises';
import type { Log } from '../../common/telemetry/log.ts';
import type { ApprovalNoticeRow, ApprovalRow, ApprovalStore } from '../../state/tables/approval-rows.ts';
import { type ApprovalView, type Notice, type NoticeKind, noticeOf } from './approval-view.ts';

export interface NoticeOptions {
  readonly store: ApprovalStore;
  /** Resolves once it is somebody else's to deliver; what it rejects for is told again. */
  readonly notify?: ((notice: Notice) => Promise<void>) | undefined;
  readonly log: Log;
  /** In a cluster the steward delivers for all. */
  readonly others?: { readonly isSteward: boolean } | undefined;
}

/** Notices read at once. */
const PAGE = 100;

export class Notices {
  readonly #options: NoticeOptions;
  readonly #view: (row: ApprovalRow) => Promise<ApprovalView>;
  readonly #watchers = new Set<() => void>();
  #isDelivering = false;
  #changes = 0;

  constructor(options: NoticeOptions, view: (row: ApprovalRow) => Promise<ApprovalView>) {
    this.#options = options;
    this.#view = view;
  }

  /**
   * Written in the step of what it tells of: whoever is to know will be told, also when the broker is killed now. Undefined:
   * there is nobody to tell.
   */
  row(approval: string, kind: NoticeKind, at: number): ApprovalNoticeRow | undefined {
    return this.#options.notify && { approval, kind, at };
  }

  /** To be read before what is looked at: what changes while that is read is not slept through. */
  get changes(): number {
    return this.#changes;
  }

  /** Once what has changed is durable: wakes who waits for it, and delivers. */
  changed(): void {
    this.#changes++;
    for (const wake of [...this.#watchers]) wake();
    void this.deliver();
  }

  /** Hands out what nobody has been told yet. Never rejects: what fails is tried again by the next call. */
  async deliver(): Promise<void> {
    const { notify, store, others } = this.#options;
    if (notify === undefined || this.#isDelivering || others?.isSteward === false) return;
    this.#isDelivering = true;
    try {
      // Until there are none: what comes meanwhile does not wait for the next second.
      for (let rows = await store.notices(PAGE); rows.length > 0; rows = await store.notices(PAGE)) {
        for (const row of rows) {
          const approval = await store.find(row.approval);
          if (approval !== undefined) await notify(noticeOf(row, await this.#view(approval)));
          await store.removeNotice(row);
        }
        await nextTurn();
      }
    } catch (error) {
      this.#options.log('warn', 'approvers could not be told, and will be told again', {
        error: String(error),
      });
    } finally {
      this.#isDelivering = false;
    }
  }

  /** Resolves when something has changed since `changes` was `seen`, or when the signal fires. */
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
