/** Records callers' requests, the responses and the accidents. This folder imports nothing from the product. */

import { Holdings } from './holdings.ts';
import type { Limit } from './limits.ts';
import { hasSucceeded, type Loss, type Use } from './outcome.ts';
import { Restrictions } from './restrictions.ts';
import { Situation } from './situation.ts';
import { Spends } from './spends.ts';
import { MINUTE, OFFICE_HOURS } from './terms.ts';
import { Verdicts } from './verdicts.ts';

export class Model {
  /** Returns the correct time. */
  readonly now: () => number;
  /** Counts requests and commands. */
  order = 0;
  /** True once audit entries may have been pruned or lost, or be in a former member's log. */
  mayHaveGaps = false;
  readonly uses: Use[] = [];
  /** The policies that operators wrote, by hash. */
  readonly policies = new Map<string, { readonly hasContractor: boolean }>();
  readonly imports: { readonly key: string; readonly version: number; readonly order: number }[] = [];
  readonly verdicts = new Verdicts();
  readonly situation = new Situation();
  readonly holdings = new Holdings(this.verdicts);
  readonly restrictions = new Restrictions(this.verdicts);
  readonly spends = new Spends(this.uses, this.restrictions, this.verdicts);
  /** When each broker last started. */
  readonly startedAt = new Map<string, number>();
  #crashedAt = Number.NEGATIVE_INFINITY;

  constructor(now: () => number) {
    this.now = now;
  }

  /** Records a workload's request, and checks its outcome. */
  used(request: Omit<Use, 'order' | 'at'>): Use {
    const use = { ...request, order: ++this.order, at: this.now() };
    this.uses.push(use);
    this.holdings.check(use);
    this.restrictions.check(use);
    this.spends.check(use);
    if (hasSucceeded(use)) this.#checkSuccess(use);
    else this.#checkRefusal(use);
    return use;
  }

  /** Records that the audit entries of some uses are gone. */
  lose(loss: Loss, isLost: (use: Use) => boolean): void {
    this.mayHaveGaps = true;
    for (const use of this.uses.filter(isLost)) {
      if (use.lostBy !== 'reverted-broker') use.lostBy = loss;
    }
  }

  /** Records that a documented limit lets the audit entries of some uses vanish without a gap. */
  overlook(limit: Limit, applies: (use: Use) => boolean): void {
    for (const use of this.uses.filter(applies)) use.unnoticed ??= limit;
  }

  /** Records that a broker has lost what it held in memory at `time`. */
  crashed(host: string, time = this.now()): void {
    this.#crashedAt = this.now();
    const denied = this.uses.filter((use) => use.host === host && use.refusal?.reason === 'POLICY_DENIED');
    const recent = denied.filter(({ at }) => at <= time && time - at <= 2 * MINUTE);
    const isRepeat = (use: Use) =>
      denied.some(({ order, at }) => order < use.order && use.at - at <= 2 * MINUTE);
    this.overlook('countedDenials', (use) => recent.includes(use) && isRepeat(use));
  }

  /** Records that the deployment has forgotten what operators did after `order`. */
  rewind(order: number, limit: Limit): void {
    this.verdicts.excuse(limit);
    this.restrictions.doubtSince(order);
    this.spends.forgetGrants();
    // An imported object keeps its own label, so no broker can find it again.
    for (const lost of this.imports.filter((one) => one.order > order))
      this.holdings.forget(lost.key, lost.version);
  }

  #checkSuccess(use: Use): void {
    if (use.workload === 'stranger')
      this.verdicts.violation('restriction-lost', `${use.host} served a workload that has no rule`);
    if (isUnderChangeFreeze(use)) {
      this.verdicts.violation('restriction-lost', `${use.host} overrode a deny rule without an emergency`);
    }
    if (use.workload === 'office' && !officeHoursAround(use.at).includes(true))
      this.#wrongTime(use, 'signed outside the time window');
    if (use.operation !== 'sign-jwt' || use.retryOf !== undefined) return;
    const { iat } = JSON.parse(Buffer.from(use.response.jwt.split('.')[1], 'base64url').toString());
    if (Math.abs(iat * 1000 - use.at) > MINUTE) this.#wrongTime(use, 'misdated a JWT');
  }

  #wrongTime({ host }: Use, what: string): void {
    const isWrong = this.situation.has('wrong-clock', host);
    if (isWrong && !this.situation.canOutvoteClock) this.verdicts.excuse('wrongClock');
    else this.verdicts.violation('wrong-time', `${host} ${what}`);
  }

  #checkRefusal(use: Use): void {
    const { host, workload, operation, key, input, refusal } = use;
    if (!this.#mustServe(use)) return;
    if (this.restrictions.mayRefuse(use) || this.spends.explains(use)) return;
    if (isUnderChangeFreeze(use) && refusal.reason === 'POLICY_DENIED') return;
    const mayBeClosed = workload === 'office' && officeHoursAround(use.at).includes(false);
    if (mayBeClosed && refusal.metadata?.window === 'closed') return;
    if (use.lacksActiveVersion && operation !== 'decrypt' && this.restrictions.mayHaveDisabled(key)) return;
    if (refusal.reason === 'TOKEN_UNREACHABLE' && this.#awaitsConfirmation(use)) {
      this.verdicts.excuse('unconfirmedStart');
      return;
    }
    const text = `${host} refused ${operation} with ${key} for ${workload}: ${refusal.reason}: ${refusal.message}`;
    if (refusal.reason === 'RATE_LIMITED') {
      this.verdicts.violation('budget-withheld', text);
      return;
    }
    if (input !== undefined && this.situation.isHealthy) {
      this.verdicts.violation('data-unreadable', `${text} (version ${input.version})`);
      return;
    }
    this.verdicts.violation('refused', text);
  }

  #awaitsConfirmation({ host, at }: Use): boolean {
    if (!this.situation.troubles.includes('crashed')) return false;
    const startedAt = this.startedAt.get(host);
    return startedAt >= this.#crashedAt && at - startedAt <= 70_000;
  }

  #mustServe({ host, workload, operation }: Use): boolean {
    if (workload === 'stranger') return false;
    if (this.situation.isHealthy) return true;
    if (this.situation.has('stopped', host) || this.situation.has('crashed', host)) return false;
    const isPlain = workload === 'app' && operation !== 'claim-key';
    return isPlain && this.situation.mustServePlainRules;
  }
}

function isUnderChangeFreeze({ workload, fields }: Use): boolean {
  return workload === 'on-call' && !(fields.emergency && fields.context?.reason);
}

/** Tells whether the window is open just before and just after `time`, because a request takes a moment. */
function officeHoursAround(time: number): boolean[] {
  const hours = [time - MINUTE, time + MINUTE].map((moment) => new Date(moment).getUTCHours());
  return hours.map((hour) => hour >= OFFICE_HOURS.from && hour < OFFICE_HOURS.to);
}
