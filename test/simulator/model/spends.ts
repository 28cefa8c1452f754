/**
 * Check 2: a limit, approval, guard value or pool key releases no more distinct contents than it allows, and is spent
 * only by tries that may have run. Also tells which refusals these explain.
 */

import type { Limit } from './limits.ts';
import { LONG_PERIOD_MAX, longPeriodOf } from './long-periods.ts';
import type { Model } from './model.ts';
import {
  hasSucceeded,
  isNewRelease,
  mayHaveReserved,
  mayHaveRun,
  mayHaveSpent,
  type Use,
} from './outcome.ts';
import { HSM_TROUBLES } from './situation.ts';
import {
  DAILY,
  DAY,
  GUARDED,
  GUESSES_MAX,
  HOUR,
  HOURLY_MAX,
  isLeased,
  LIFETIME,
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
  /** True once a policy with an alternative was offered, because a rollback or a restore can bring it back. */
  mayHaveAlternative = false;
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
    if (isGuess(use) && use.response?.cacheable)
      this.#model.verdicts.violation('spent-twice', `${use.host} lets a client cache a counted guess`);
    if (!isNewRelease(use)) return;
    // A result counts in the period that paid for it.
    const spent = this.#triesOf(use.workload, isNewRelease).map((one) => ({ ...one, at: one.paidAt }));
    this.#checkRelease(spent.at(-1), spent);
  }

  /** Checks what `policy limits` shows as used of a lifetime budget. */
  checkUsed(workload: string, used: number, where: string): void {
    const { length } = this.#chargesOf(workload, mayHaveSpent);
    if (used <= length || this.#excuses('spentByRecovery', this.#exhaustedOn !== undefined)) return;
    const text = `${where} shows ${used} uses of the budget of ${workload}, but only ${length} tries can have run`;
    this.#model.verdicts.violation('budget-withheld', text);
  }

  #checkRelease(use: Use, spent: Use[]): void {
    const sameContent = spent.filter(({ content }) => content === use.content);
    if (use.operation === 'claim-key') {
      const claims = this.#claims(isNewRelease).filter(({ result }) => result.content === use.result.content);
      this.#requireAtMost(1, claims, `the pool key ${use.response.key}`);
    }
    if (longPeriodOf(use.workload, use.at) !== undefined) this.#checkLongPeriod(use, spent);
    if (use.workload in LIFETIME) this.#requireAtMost(LIFETIME[use.workload], spent, 'the lifetime budget');
    if (GUARDED.includes(use.workload)) this.#requireAtMost(1, sameContent, `the guard value ${use.content}`);
    if (use.workload in DAILY) this.#checkDay(use, spent);
    if (use.workload in HOURLY_MAX) this.#checkHour(use, spent);
  }

  explains(use: Use): boolean {
    const { reason } = use.refusal;
    // Even a recognised retry needs an approval that is still valid, and the highest value of a sequence.
    if (use.workload in QUORUMS && reason === 'APPROVAL_REQUIRED') return this.#mayNeedVotes(use);
    if (use.workload in QUORUMS && reason === 'RATE_LIMITED' && this.#mayHaveToPause()) return true;
    if (use.workload === 'validator' && reason === 'POLICY_DENIED' && this.#isOvertaken(use)) return true;
    if (use.isFree) return false;
    if (use.file !== undefined && reason === 'POLICY_DENIED') return this.#mayHaveSigned(use);
    if (use.operation === 'claim-key' && reason === 'KEY_UNUSABLE') return this.#mayPoolBeEmpty();
    if (GUARDED.includes(use.workload)) return reason === 'POLICY_DENIED' && this.#isRepeated(use);
    // Once its budget is spent, `trial` is sent to the approvers of its alternative.
    const isDiverted = this.mayHaveAlternative && use.workload === 'trial' && reason === 'APPROVAL_REQUIRED';
    return (reason === 'RATE_LIMITED' || isDiverted) && this.#mayBeSpent(use);
  }

  /** After a rejection or a withdrawal, the workload must pause before it asks again. */
  #mayHaveToPause(): boolean {
    return this.#model.restrictions.subjects('close').length > 0;
  }

  #mayBeSpent(use: Use): boolean {
    const { workload } = use;
    if (isGuess(use)) return this.#areGuessesSpent(use);
    const charged = this.#chargesOf(workload, (other) => mayCountAgainst(use, other));
    if (workload in HOURLY_MAX && this.#isHourSpent(use, charged)) return true;
    if (longPeriodOf(workload, use.at) !== undefined) return this.#isLongPeriodSpent(use, charged);
    if (workload in DAILY) return this.#isDaySpent(use, charged);
    if (!(workload in LIFETIME)) return false;
    return (
      charged.length >= LIFETIME[workload] ||
      this.#excuses('spentByRecovery', this.#exhaustedOn !== undefined)
    );
  }

  #areGuessesSpent(use: Use): boolean {
    if (this.#guessesAt(use, mayHaveRun).length >= GUESSES_MAX) return true;
    if (this.#excuses('adoptedRecords', this.hasAdoptedRecords)) return true;
    const [first] = this.#guessesAt(use, () => true);
    if (this.#excuses('repeatedGuess', this.#model.situation.hadSince(first.at, ...HSM_TROUBLES)))
      return true;
    return this.#excuses('spentByRecovery', this.#exhaustedOn !== undefined);
  }

  #isDaySpent(use: Use, charged: Use[]): boolean {
    if (onDayOf(use, charged).length >= DAILY[use.workload]) return true;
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
    return this.#triesOf(use.workload, counts).filter(({ content }) => content === use.content);
  }

  #checkHour(use: Use, spent: Use[]): void {
    const { situation } = this.#model;
    const max = HOURLY_MAX[use.workload];
    const since = use.at - HOUR + MINUTE;
    const within = spent.filter(({ at }) => at > since && at <= use.at);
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
    return this.#excuses('clusterRate', wasDisturbed || isLeased(use.workload));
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

  #claims(counts: (use: Use) => boolean): Use[] {
    return this.#model.uses.filter((use) => use.operation === 'claim-key' && counts(use));
  }

  #mayPoolBeEmpty(): boolean {
    const claims = this.#claims(
      (use) => mayHaveSpent(use) && !use.sharesCharge && use.order > this.pool.order,
    );
    return claims.length >= this.pool.unused;
  }

  #isRepeated(use: Use): boolean {
    const others = this.#triesOf(use.workload, (other) => other !== use && other.content === use.content);
    return others.some((other) => other.fields !== use.fields || (mayHaveSpent(other) && !use.sharesCharge));
  }

  /** A list's approval covers each file once. */
  #mayHaveSigned(use: Use): boolean {
    return this.#triesOf(use.workload, mayHaveSpent).some(({ file }) => file === use.file);
  }

  #isOvertaken({ workload, content }: Use): boolean {
    return this.#triesOf(workload, mayHaveSpent).some((other) => Number(other.content) > Number(content));
  }

  #mayNeedVotes({ workload, content, refusal }: Use): boolean {
    if (!this.#model.approvals.isGranted(workload, content)) return true;
    return this.#excuses('restartedWait', refusal.metadata.waits_until !== undefined);
  }

  #checkDay(use: Use, spent: Use[]): void {
    const today = onDayOf(use, spent);
    if (today.length <= DAILY[use.workload]) return;
    // The rest of a delayed period can be spent on the day that the next one opens. Each wrong date can open another.
    const periods = this.#excusesPeriod(use, spent) ? 2 + this.#model.clocks.wrongDates : 1;
    this.#requireAtMost(periods * DAILY[use.workload], today, "today's budget");
  }

  #checkApproval(use: Use): void {
    const { approvals } = this.#model;
    const opened = use.refusal?.metadata?.approval;
    if (opened !== undefined) approvals.opened(opened, use.workload, use.content);
    if (mayHaveRun(use)) approvals.forgetGrants();
    if (isNewRelease(use)) approvals.spend(use.workload, use.content, use);
  }

  /** True if the manual lets the open period differ from today. */
  #excusesPeriod(use: Use, charged: Use[]): boolean {
    if (this.#excuses('wrongClock', dayOf(use.at) <= dayOf(this.#model.clocks.wrongUntil) + 1)) return true;
    const last = charged.findLast(({ at }) => dayOf(at) < dayOf(use.at));
    const periodOpenedAt = last === undefined ? -1 : onDayOf(last, charged)[0].order;
    return this.#excuses('unseenTime', this.#model.clocks.unseenAt > periodOpenedAt);
  }

  #triesOf(workload: string, counts: (use: Use) => boolean): Use[] {
    return this.#model.uses.filter((use) => use.workload === workload && counts(use));
  }

  /** Returns the tries that may have been charged. A retry that the deployment must recognise is not among them. */
  #chargesOf(workload: string, counts: (use: Use) => boolean): Use[] {
    return this.#triesOf(workload, (use) => counts(use) && !use.sharesCharge);
  }

  #requireAtMost(max: number, spent: Use[], what: string): void {
    if (spent.length <= max) return;
    const remembered = spent.filter(({ lostBy }) => lostBy !== 'reverted-broker');
    if (this.#excuses('revertedBroker', remembered.length <= max)) return;
    this.#model.verdicts.violation('spent-twice', `${what} allows ${max} results, and gave ${spent.length}`);
  }
}

function mayCountAgainst(use: Use, other: Use): boolean {
  const isConcurrent = use.concurrent !== undefined && other.concurrent === use.concurrent;
  return isConcurrent ? mayHaveReserved(other) : mayHaveSpent(other);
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
