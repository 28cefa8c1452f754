/** Check 2: no budget, approval, guard value or pool key is spent twice. Also tells which refusals these explain. */

import { LONG_PERIOD_MAX, longPeriodOf } from './long-periods.ts';
import { hasSucceeded, mayHaveRun, type Use } from './outcome.ts';
import type { Restrictions } from './restrictions.ts';
import { DAILY_MAX, DAY, LIFETIME_MAX, SECOND, VOTES_NEEDED, WAIT } from './terms.ts';
import type { Verdicts } from './verdicts.ts';

interface ApprovalRequest {
  readonly workload: string;
  readonly content: string;
  /** The approvers whose vote may have arrived, and when its command ended. */
  readonly voters: Map<string, number>;
  isGranted?: boolean;
}

const dayOf = (time: number) => Math.floor(time / DAY);

export class Spends {
  readonly approvals = new Map<string, ApprovalRequest>();
  /** The order of the last event after which a broker may count unseen time. */
  unseenAt = -1;
  /** The latest time that a wrong clock has shown, or at which one was wrong. */
  wrongClockUntil = 0;
  /** The ledger repeats no value from before its rule was last unfrozen, as the restore runbook requires. */
  guardsResumedAt = -1;
  /** How often a clock was set wrong. */
  wrongDates = 0;
  /** What the last `keys pool fill` reported. */
  pool = { order: 0, unused: 0 };
  readonly #restrictions: Restrictions;
  #exhaustedOn: number | undefined;
  readonly #uses: readonly Use[];
  readonly #verdicts: Verdicts;

  constructor(uses: readonly Use[], restrictions: Restrictions, verdicts: Verdicts) {
    this.#restrictions = restrictions;
    this.#uses = uses;
    this.#verdicts = verdicts;
  }

  /** Records that a recovery command reported the budgets as spent. */
  exhaust(at: number): void {
    this.#exhaustedOn = dayOf(at);
    this.forgetGrants();
  }

  /** Records that approvals and unused pool keys may be gone. */
  forgetGrants(): void {
    this.pool.unused = 0;
    this.#forgetApprovals();
  }

  #forgetApprovals(): void {
    for (const request of this.approvals.values()) request.isGranted = false;
  }

  latestApproval(workload: string): string | undefined {
    return [...this.approvals].findLast(([, request]) => request.workload === workload)?.[0];
  }

  check(use: Use): void {
    const opened = use.refusal?.metadata?.approval;
    if (opened !== undefined)
      this.approvals.getOrInsert(opened, { workload: use.workload, content: use.content, voters: new Map() });
    if (needsApproval(use) && mayHaveRun(use)) this.#forgetApprovals();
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
    if (use.workload === 'ledger') this.#requireAtMost(1, sameContent, `the guard value ${use.content}`);
    if (use.workload === 'nightly') this.#checkDay(use, spent);
    if (needsApproval(use)) this.#checkApproval(use, sameContent);
  }

  explains(use: Use): boolean {
    const { reason } = use.refusal;
    if (use.operation === 'claim-key') return reason === 'KEY_UNUSABLE' && this.#mayPoolBeEmpty(use);
    if (use.workload === 'ledger') return reason === 'POLICY_DENIED' && this.#isRepeated(use);
    if (needsApproval(use) && reason === 'APPROVAL_REQUIRED') return !this.#isGranted(use);
    if (reason !== 'RATE_LIMITED') return false;
    // After a rejection or a withdrawal, the workload must pause before it asks again.
    if (needsApproval(use)) return this.#restrictions.subjects('close').length > 0;
    const charged = this.#requestsLike(use, mayHaveRun);
    if (use.workload === 'trial') return charged.length >= LIFETIME_MAX || this.#exhaustedOn !== undefined;
    if (longPeriodOf(use.workload, use.at) !== undefined) return this.#isLongPeriodSpent(use, charged);
    if (use.workload !== 'nightly') return false;
    if (this.#exhaustedOn === dayOf(use.at)) return true;
    if (onDayOf(use, charged).length >= DAILY_MAX) return true;
    return this.#excusesPeriod(use, charged);
  }

  #checkLongPeriod(use: Use, spent: Use[]): void {
    const within = spent.filter(({ at }) => isInLongPeriodOf(use, at));
    if (within.length <= LONG_PERIOD_MAX) return;
    const periods = this.#excusesLongPeriod(use, spent) ? 2 + this.wrongDates : 1;
    this.#requireAtMost(periods * LONG_PERIOD_MAX, within, `the ${use.workload} budget`);
  }

  #isLongPeriodSpent(use: Use, charged: Use[]): boolean {
    if (this.#exhaustedOn !== undefined && isInLongPeriodOf(use, this.#exhaustedOn * DAY)) return true;
    if (charged.filter(({ at }) => isInLongPeriodOf(use, at)).length >= LONG_PERIOD_MAX) return true;
    return this.#excusesLongPeriod(use, charged);
  }

  /** True if a wrong date may have opened another period, or unseen time may have kept an earlier one open. */
  #excusesLongPeriod(use: Use, charged: Use[]): boolean {
    if (this.wrongDates > 0) {
      this.#verdicts.excuse('wrongClock');
      return true;
    }
    const hasEarlier =
      this.#exhaustedOn !== undefined || charged.some(({ at }) => !isInLongPeriodOf(use, at));
    if (this.unseenAt < 0 || !hasEarlier) return false;
    this.#verdicts.excuse('unseenTime');
    return true;
  }

  #mayPoolBeEmpty(use: Use): boolean {
    const claims = this.#requestsLike(use, mayHaveRun).filter(({ order }) => order > this.pool.order);
    return claims.length >= this.pool.unused;
  }

  #isRepeated(use: Use): boolean {
    return this.#requestsLike(use, () => true).filter(({ content }) => content === use.content).length > 1;
  }

  /** True if the refusal names a request whose last approver was told that it is approved. */
  #isGranted({ refusal }: Use): boolean {
    // A restart after unseen time can start a waiting period again.
    if (refusal.metadata.waits_until !== undefined) return false;
    return this.approvals.get(refusal.metadata.approval)?.isGranted === true;
  }

  #checkDay(use: Use, spent: Use[]): void {
    const today = onDayOf(use, spent);
    if (today.length <= DAILY_MAX) return;
    // The rest of a delayed period can be spent on the day that the next one opens. Each wrong date can open another.
    const periods = this.#excusesPeriod(use, spent) ? 2 + this.wrongDates : 1;
    this.#requireAtMost(periods * DAILY_MAX, today, "today's budget");
  }

  #checkApproval(use: Use, signed: Use[]): void {
    const granted = [...this.approvals].filter(
      ([, { content, voters }]) => content === use.content && meetsQuorum([...voters.keys()]),
    );
    this.#requireAtMost(granted.length, signed, `the approval of ${use.content}`);
    if (use.workload === 'firmware')
      this.#checkWait(
        use,
        granted.map(([, request]) => request),
        signed,
      );
    if (
      granted.length === 0 ||
      !granted.every(([id]) => this.#restrictions.stateOf(`close ${id}`) === 'confirmed')
    )
      return;
    this.#verdicts.violation(
      'restriction-lost',
      `${use.host} used an approval that was rejected or withdrawn`,
    );
  }

  #checkWait(use: Use, granted: ApprovalRequest[], signed: Use[]): void {
    const early = granted.filter((request) => !hasWaited(request, use.at));
    const usable = granted.length - early.length;
    const votedAt = early.flatMap(({ voters }) => [...voters.values()]);
    // Two members with the same wrong time confirm each other.
    const mayBeConfirmed = this.wrongDates > 1 && votedAt.some((at) => at <= this.wrongClockUntil);
    if (signed.length > usable && mayBeConfirmed) {
      this.#verdicts.excuse('wrongClock');
      return;
    }
    this.#requireAtMost(usable, signed, `after its waiting period, the approval of ${use.content}`);
  }

  /** True if the manual lets the open period differ from today. */
  #excusesPeriod(use: Use, charged: Use[]): boolean {
    if (dayOf(use.at) <= dayOf(this.wrongClockUntil) + 1) {
      this.#verdicts.excuse('wrongClock');
      return true;
    }
    const last = charged.findLast(({ at }) => dayOf(at) < dayOf(use.at));
    const periodOpenedAt = last === undefined ? -1 : onDayOf(last, charged)[0].order;
    if (this.unseenAt <= periodOpenedAt) return false;
    this.#verdicts.excuse('unseenTime');
    return true;
  }

  /** Returns the workload's requests for the same operation. A request and its retries count once. */
  #requestsLike({ workload, operation }: Use, counts: (use: Use) => boolean): Use[] {
    const same = this.#uses.filter(
      (use) => use.workload === workload && use.operation === operation && counts(use),
    );
    return [...Map.groupBy(same, (use) => use.retryOf ?? use).values()].map(([first]) => first);
  }

  #requireAtMost(max: number, spent: Use[], what: string): void {
    if (spent.length <= max) return;
    if (spent.filter(({ lostBy }) => lostBy !== 'reverted-broker').length <= max) {
      this.#verdicts.excuse('revertedBroker');
      return;
    }
    this.#verdicts.violation('spent-twice', `${what} allows ${max} uses, and had ${spent.length}`);
  }
}

function needsApproval({ workload }: Use): boolean {
  return workload === 'release' || workload === 'firmware';
}

/** `cy` votes only on requests of `firmware`. */
function meetsQuorum(people: string[]): boolean {
  return people.includes('cy') || people.length >= VOTES_NEEDED;
}

function hasWaited({ voters }: ApprovalRequest, now: number): boolean {
  // A vote arrives a little before its command ends.
  return meetsQuorum([...voters.keys()].filter((person) => voters.get(person) + WAIT - 30 * SECOND <= now));
}

function onDayOf(use: Use, uses: Use[]): Use[] {
  return uses.filter(({ at }) => dayOf(at) === dayOf(use.at));
}

function isInLongPeriodOf({ workload, at }: Use, time: number): boolean {
  return longPeriodOf(workload, time) === longPeriodOf(workload, at);
}
