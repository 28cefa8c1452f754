/** Check 2: no budget, approval, guard value or pool key is spent twice. Also tells which refusals these explain. */

import type { Limit } from './limits.ts';
import { LONG_PERIOD_MAX, longPeriodOf } from './long-periods.ts';
import type { Model } from './model.ts';
import { hasSucceeded, mayHaveReserved, mayHaveRun, type Use } from './outcome.ts';
import { HSM_TROUBLES } from './situation.ts';
import {
  DAILY_MAX,
  DAY,
  GUARDED,
  GUESSES_MAX,
  HOUR,
  HOURLY_MAX,
  LIFETIME_MAX,
  MINUTE,
  QUORUMS,
} from './terms.ts';

const dayOf = (time: number) => Math.floor(time / DAY);

export class Spends {
  /** A guarded workload repeats no value from before its rule was last unfrozen, as the restore runbook requires. */
  guardsResumedAt = -1;
  /** What the last `keys pool fill` reported. */
  pool = { order: 0, unused: 0 };
  /** True once a version of the key with a limit on guesses was adopted. */
  hasAdoptedRecords = false;
  readonly #model: Model;
  #exhaustedOn: number | undefined;

  constructor(model: Model) {
    this.#model = model;
  }

  /** Records that a recovery command reported the budgets as spent. */
  exhaust(at: number): void {
    this.#exhaustedOn = dayOf(at);
    this.forgetGrants();
  }

  /** Records that approvals and unused pool keys may be gone. */
  forgetGrants(): void {
    this.pool.unused = 0;
    this.#model.approvals.forgetGrants();
  }

  check(use: Use): void {
    if (use.workload in QUORUMS) this.#checkApproval(use);
    if (isGuess(use))
      this.#requireAtMost(GUESSES_MAX, this.#guessesAt(use, isTested), 'the limit on guesses');
    if (!hasSucceeded(use)) return;
    const spent = this.#requestsLike(use, hasSucceeded);
    const sameContent = spent.filter(({ content }) => content === use.content);
    if (use.operation === 'claim-key') {
      const claims = spent.filter(
        ({ response }) => response.key === use.response.key && response.version === use.response.version,
      );
      this.#requireAtMost(1, claims, `the pool key ${use.response.key}`);
    }
    if (longPeriodOf(use.workload, use.at) !== undefined) this.#checkLongPeriod(use, spent);
    if (use.workload === 'trial') this.#requireAtMost(LIFETIME_MAX, spent, 'the lifetime budget');
    if (GUARDED.includes(use.workload)) this.#requireAtMost(1, sameContent, `the guard value ${use.content}`);
    if (use.workload === 'nightly') this.#checkDay(use, spent);
    if (use.workload in HOURLY_MAX) this.#checkHour(use, spent);
  }

  explains(use: Use): boolean {
    const { reason } = use.refusal;
    if (this.#isFreeRetry(use)) return false;
    if (use.operation === 'claim-key') return reason === 'KEY_UNUSABLE' && this.#mayPoolBeEmpty(use);
    if (GUARDED.includes(use.workload)) return reason === 'POLICY_DENIED' && this.#isRepeated(use);
    if (use.workload in QUORUMS && reason === 'APPROVAL_REQUIRED') return this.#mayNeedVotes(use);
    return reason === 'RATE_LIMITED' && this.#mayBeSpent(use);
  }

  /** True for the retry of a success that the deployment still remembers. */
  #isFreeRetry({ retryOf, workload }: Use): boolean {
    if (retryOf === undefined || !hasSucceeded(retryOf)) return false;
    // Another member charges a leased limit again, and an approval must still be valid.
    if (workload === 'bulk' || workload in QUORUMS) return false;
    return !this.#model.situation.hadSince(retryOf.at, 'recovery', 'membership', 'wrong-clock');
  }

  #mayBeSpent(use: Use): boolean {
    // After a rejection or a withdrawal, the workload must pause before it asks again.
    if (use.workload in QUORUMS) return this.#model.restrictions.subjects('close').length > 0;
    const charged = this.#requestsLike(use, (other) => mayCountAgainst(use, other));
    if (use.workload in HOURLY_MAX) return this.#isHourSpent(use, charged);
    if (longPeriodOf(use.workload, use.at) !== undefined) return this.#isLongPeriodSpent(use, charged);
    if (isGuess(use)) {
      if (this.#guessesAt(use, mayHaveRun).length >= GUESSES_MAX) return true;
      if (this.#excuses('adoptedRecords', this.hasAdoptedRecords)) return true;
      const [first] = this.#guessesAt(use, () => true);
      if (this.#excuses('repeatedGuess', this.#model.situation.hadSince(first.at, ...HSM_TROUBLES)))
        return true;
      return this.#excuses('spentByRecovery', this.#exhaustedOn !== undefined);
    }
    if (use.workload === 'trial') {
      return (
        charged.length >= LIFETIME_MAX || this.#excuses('spentByRecovery', this.#exhaustedOn !== undefined)
      );
    }
    if (use.workload !== 'nightly') return false;
    if (onDayOf(use, charged).length >= DAILY_MAX) return true;
    return (
      this.#excuses('spentByRecovery', this.#exhaustedOn === dayOf(use.at)) ||
      this.#excusesPeriod(use, charged)
    );
  }

  #excuses(limit: Limit, applies: boolean): boolean {
    if (applies) this.#model.verdicts.excuse(limit);
    return applies;
  }

  #guessesAt(use: Use, counts: (use: Use) => boolean): Use[] {
    return this.#requestsLike(use, counts).filter(({ content }) => content === use.content);
  }

  #checkHour(use: Use, spent: Use[]): void {
    const { situation } = this.#model;
    // A large smooth window admits 5% more.
    const max = Math.floor(1.05 * HOURLY_MAX[use.workload]);
    const since = use.at - HOUR + MINUTE;
    const within = spent.filter(({ at }) => at > since);
    if (within.length <= max) return;
    if (
      this.#excuses('changesAfterBackup', this.#model.mayHaveLosses && situation.hadSince(since, 'recovery'))
    )
      return;
    if (
      this.#excuses(
        'wrongClock',
        this.#model.clocks.wrongStarts > 0 && situation.hadSince(since, 'wrong-clock'),
      )
    )
      return;
    if (this.#excuses('clusterRate', within[0].at <= situation.foundedAt)) return;
    this.#requireAtMost(max, within, `the rate limit of ${use.workload}`);
  }

  #isHourSpent(use: Use, charged: Use[]): boolean {
    const { situation, clocks } = this.#model;
    const since = use.at - HOUR - 15 * MINUTE;
    if (charged.filter(({ at }) => at > since).length >= HOURLY_MAX[use.workload]) return true;
    if (this.#excuses('wrongClock', since <= clocks.wrongUntil)) return true;
    if (situation.foundedAt === undefined) return false;
    const wasDisturbed = situation.hadSince(since, 'stopped', 'crashed', 'partitioned', 'failover', 'vacuum');
    return this.#excuses('clusterRate', wasDisturbed || use.workload === 'bulk');
  }

  #checkLongPeriod(use: Use, spent: Use[]): void {
    const within = spent.filter(({ at }) => isInLongPeriodOf(use, at));
    if (within.length <= LONG_PERIOD_MAX) return;
    const periods = this.#excusesLongPeriod(use, spent) ? 2 + this.#model.clocks.wrongDates : 1;
    this.#requireAtMost(periods * LONG_PERIOD_MAX, within, `the ${use.workload} budget`);
  }

  #isLongPeriodSpent(use: Use, charged: Use[]): boolean {
    if (charged.filter(({ at }) => isInLongPeriodOf(use, at)).length >= LONG_PERIOD_MAX) return true;
    if (this.#excuses('spentByRecovery', isInLongPeriodOf(use, this.#exhaustedOn * DAY))) return true;
    return this.#excusesLongPeriod(use, charged);
  }

  /** True if a wrong date may have opened another period, or unseen time may have kept an earlier one open. */
  #excusesLongPeriod(use: Use, charged: Use[]): boolean {
    if (this.#excuses('wrongClock', this.#model.clocks.wrongDates > 0)) return true;
    const hasEarlier =
      this.#exhaustedOn !== undefined || charged.some(({ at }) => !isInLongPeriodOf(use, at));
    return this.#excuses('unseenTime', this.#model.clocks.unseenAt >= 0 && hasEarlier);
  }

  #mayPoolBeEmpty(use: Use): boolean {
    const claims = this.#requestsLike(use, mayHaveRun).filter(({ order }) => order > this.pool.order);
    return claims.length >= this.pool.unused;
  }

  #isRepeated(use: Use): boolean {
    return this.#requestsLike(use, () => true).filter(({ content }) => content === use.content).length > 1;
  }

  #mayNeedVotes({ workload, content, refusal }: Use): boolean {
    if (!this.#model.approvals.isGranted(workload, content)) return true;
    return this.#excuses('restartedWait', refusal.metadata.waits_until !== undefined);
  }

  #checkDay(use: Use, spent: Use[]): void {
    const today = onDayOf(use, spent);
    if (today.length <= DAILY_MAX) return;
    // The rest of a delayed period can be spent on the day that the next one opens. Each wrong date can open another.
    const periods = this.#excusesPeriod(use, spent) ? 2 + this.#model.clocks.wrongDates : 1;
    this.#requireAtMost(periods * DAILY_MAX, today, "today's budget");
  }

  #checkApproval(use: Use): void {
    const { approvals } = this.#model;
    const opened = use.refusal?.metadata?.approval;
    if (opened !== undefined) approvals.opened(opened, use.workload, use.content);
    if (mayHaveRun(use)) approvals.forgetGrants();
    if (this.#requestsLike(use, hasSucceeded).includes(use)) approvals.spend(use.workload, use.content, use);
  }

  /** True if the manual lets the open period differ from today. */
  #excusesPeriod(use: Use, charged: Use[]): boolean {
    if (this.#excuses('wrongClock', dayOf(use.at) <= dayOf(this.#model.clocks.wrongUntil) + 1)) return true;
    const last = charged.findLast(({ at }) => dayOf(at) < dayOf(use.at));
    const periodOpenedAt = last === undefined ? -1 : onDayOf(last, charged)[0].order;
    return this.#excuses('unseenTime', this.#model.clocks.unseenAt > periodOpenedAt);
  }

  /** Returns the workload's requests for the same operation. A request and its retries count once. */
  #requestsLike({ workload, operation }: Use, counts: (use: Use) => boolean): Use[] {
    const same = this.#model.uses.filter(
      (use) => use.workload === workload && use.operation === operation && counts(use),
    );
    return [...Map.groupBy(same, (use) => use.retryOf ?? use).values()].map(([first]) => first);
  }

  #requireAtMost(max: number, spent: Use[], what: string): void {
    if (spent.length <= max) return;
    const remembered = spent.filter(({ lostBy }) => lostBy !== 'reverted-broker');
    if (this.#excuses('revertedBroker', remembered.length <= max)) return;
    this.#model.verdicts.violation('spent-twice', `${what} allows ${max} uses, and had ${spent.length}`);
  }
}

function mayCountAgainst(use: Use, other: Use): boolean {
  const isConcurrent = use.concurrent !== undefined && other.concurrent === use.concurrent;
  return isConcurrent ? mayHaveReserved(other) : mayHaveRun(other);
}

function isGuess({ workload, operation }: Use): boolean {
  return workload === 'vault' && operation === 'decrypt';
}

function isTested(use: Use): boolean {
  return (
    hasSucceeded(use) ||
    (use.refusal.reason === 'CIPHERTEXT_REJECTED' && 'attempts_left' in use.refusal.metadata)
  );
}

function onDayOf(use: Use, uses: Use[]): Use[] {
  return uses.filter(({ at }) => dayOf(at) === dayOf(use.at));
}

function isInLongPeriodOf({ workload, at }: Use, time: number): boolean {
  return longPeriodOf(workload, time) === longPeriodOf(workload, at);
}
