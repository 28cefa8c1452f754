/**
 * Times the waiting period of a quorum. Each vote has its own period, and an approval can be used once the votes whose
 * periods are over meet the quorum. The wait thus starts with the vote that meets the quorum, later votes do not
 * prolong it, and a vote that replaces a lost one starts it again. Clock uncertainty can only prolong it.
 */

import { type ScheduleClock, WatchedPeriod } from '../common/schedule-clock.ts';
import { InterruptedVotes } from './interrupted-votes.ts';
import type { OpenApproval } from './open-approvals.ts';
import { type CastVote, waitEndOf } from './signatures/tally.ts';
import type { ValidityOptions } from './validity.ts';

export interface WaitingPeriodOptions extends Pick<ValidityOptions, 'clock' | 'others'> {
  readonly interruptedVotesFile?: string | undefined;
}

export class WaitingPeriods {
  readonly interrupted: InterruptedVotes;
  readonly #options: WaitingPeriodOptions;
  readonly #periods = new WeakMap<CastVote, WatchedPeriod>();

  constructor(options: WaitingPeriodOptions) {
    this.#options = options;
    this.interrupted = new InterruptedVotes(options.interruptedVotesFile);
  }

  /** Returns the latest time that it may be now, from which a new vote counts. */
  latestNow({ act }: Pick<OpenApproval, 'act'>): number {
    const { clock, others } = this.#options;
    const lagMs = Math.max(others?.lagMs(act) ?? 0, others?.clockSpread().behindMs ?? 0);
    return Math.ceil(clock.now() + clock.uncertaintyMs() + lagMs);
  }

  /** True if the period of a vote that arrived now might not end before the request expires. */
  isTooLate(open: Pick<OpenApproval, 'act'>): boolean {
    const { waitSeconds, notAfter } = open.act;
    if (waitSeconds === undefined) return false;
    return this.latestNow(open) + waitSeconds * 1000 >= Date.parse(notAfter);
  }

  /** Returns when the vote's period is due to end, and how long this broker still waits: 0 or less once it is over. */
  of(vote: CastVote, waitMs: number): { readonly endsAt: number; readonly leftMs: number } {
    const { clock } = this.#options;
    const dueAt = waitEndOf(vote, waitMs);
    if (!Number.isFinite(dueAt)) return { endsAt: dueAt, leftMs: dueAt };
    const period = this.#periods.get(vote) ?? this.#newPeriod(vote, waitMs);
    this.#periods.set(vote, period);
    const { endsAt } = period;
    if (this.interrupted.get(vote) === 'pending') this.interrupted.set(vote, endsAt);
    return { endsAt, leftMs: Math.max(period.leftMs(), endsAt + clock.uncertaintyMs() - clock.now()) };
  }

  /** Starts the period again for a vote that does not count now, such as that of a frozen approver. */
  restart(vote: CastVote, waitMs: number): void {
    this.interrupted.set(vote, 'pending');
    this.#periods.set(vote, this.#newPeriod(vote, waitMs));
  }

  #newPeriod(vote: CastVote, waitMs: number): WatchedPeriod {
    const { clock } = this.#options;
    const newEnd = this.interrupted.get(vote) ?? 0;
    const endsAt = Math.max(waitEndOf(vote, waitMs), newEnd === 'pending' ? clock.now() + waitMs : newEnd);
    const startsAt = endsAt - waitMs;
    const cautious: ScheduleClock = {
      now: () => clock.now(),
      uncertaintyMs: () => clock.uncertaintyMs(),
      unseenMs: () => clock.unseenMs(),
      earliestNow: () => clock.earliestNow() - this.#possibleLeadMs(startsAt),
    };
    return new WatchedPeriod(cautious, startsAt, endsAt);
  }

  /** Returns how far the clock may have run ahead. Only a running peer can tell downtime from a start with a fast clock. */
  #possibleLeadMs(since: number): number {
    const { clock, others } = this.#options;
    const { aheadMs = 0, hasLivePeer = false } = others?.clockSpread() ?? {};
    if (hasLivePeer) return aheadMs;
    return aheadMs + (clock.stoppedMs?.(since) ?? 0);
  }
}
