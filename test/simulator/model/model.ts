/** Records callers' requests, the responses and the accidents. This folder imports nothing from the product. */

import { Approvals } from './approvals.ts';
import { Clocks } from './clocks.ts';
import { checkEntry } from './entries.ts';
import { Holdings } from './holdings.ts';
import { Holds } from './holds.ts';
import type { Limit } from './limits.ts';
import { hasSucceeded, type Loss, type Use } from './outcome.ts';
import { accidentBehind, type Refused } from './refusals.ts';
import { Restrictions } from './restrictions.ts';
import { Retries } from './retries.ts';
import { Situation } from './situation.ts';
import { Spends } from './spends.ts';
import { freshnessOf, MINUTE, SECOND } from './terms.ts';
import { checkRewrap, isRefusedForTheft } from './thefts.ts';
import { Verdicts, type Violation } from './verdicts.ts';

export class Model {
  /** From `restore --keep-log` until the repair: each `KEY@VERSION` that the backup has. */
  backedUpVersions: readonly string[] | undefined;
  /** Returns the correct time. */
  readonly now: () => number;
  /** Counts requests and commands. */
  order = 0;
  /** True once audit entries may have been lost, or be in a former member's log. */
  mayHaveLosses = false;
  mayHavePruned = false;
  readonly uses: Use[] = [];
  /** The policies that operators wrote, by hash. */
  readonly policies = new Map<string, Readonly<Record<string, unknown>>>();
  readonly imports: { readonly key: string; readonly version: number; readonly order: number }[] = [];
  readonly verdicts = new Verdicts();
  readonly situation = new Situation(() => this.now());
  readonly holdings = new Holdings(this);
  readonly restrictions = new Restrictions(this.verdicts);
  readonly holds = new Holds(this.verdicts);
  readonly retries = new Retries(this);
  readonly spends = new Spends(this);
  readonly approvals = new Approvals(this);
  readonly clocks = new Clocks(this);
  /** When each broker last started. */
  readonly startedAt = new Map<string, number>();

  constructor(now: () => number) {
    this.now = now;
  }

  get mayHaveGaps(): boolean {
    return this.mayHaveLosses || this.mayHavePruned;
  }

  /** Records a workload's request, and checks its outcome. */
  used(request: Omit<Use, 'order' | 'at' | 'paidAt'>): Use {
    const answered = { ...request, order: ++this.order, at: this.now() };
    const use = { ...answered, ...this.retries.linksOf(answered) };
    this.uses.push(use);
    this.holdings.check(use);
    this.restrictions.check(use);
    this.holds.check(use);
    this.spends.check(use);
    this.retries.check(use);
    if (hasSucceeded(use)) this.#checkSuccess(use);
    else this.#checkRefusal(use);
    return use;
  }

  /** Records that the audit entries of some uses are gone. */
  lose(loss: Loss, isLost: (use: Use) => boolean): void {
    this.mayHaveLosses = true;
    this.restrictions.doubtStored();
    this.approvals.forgetGrants();
    for (const use of [...this.uses, ...this.approvals.spends].filter(isLost)) {
      if (use.lostBy !== 'reverted-broker') use.lostBy = loss;
    }
  }

  /** Records that a documented limit lets the audit entries of some uses vanish without a gap. */
  overlook(limit: Limit, applies: (use: Use) => boolean): void {
    for (const use of this.uses.filter(applies)) use.unnoticed ??= limit;
  }

  /** Records that a broker has lost what it held in memory at `time`. */
  crashed(host: string, time = this.now()): void {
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
    this.holdings.rewind(order, limit);
    this.spends.forgetGrants();
    // An imported object keeps its own label, so no broker can find it again.
    for (const lost of this.imports.filter((one) => one.order > order))
      this.holdings.forget(lost.key, lost.version);
  }

  /** Checks a refusal that neither the policy nor an operator's restriction explains. */
  requireAccident(call: Refused, what: string): void {
    const { host, workload, refusal } = call;
    const text = `${refusal.reason} for ${what} by ${workload} at ${host}: ${refusal.message} [${this.situation.troubles}]`;
    this.verdicts.violationUnless(accidentBehind(this, call), kindOf(call), text);
  }

  #checkSuccess(use: Use): void {
    const { host, workload, operation, at } = use;
    if (deservedBy(use).length > 0) {
      this.verdicts.violation('restriction-lost', `${host} allowed a forbidden ${operation} for ${workload}`);
    }
    if (at - this.situation.since('partitioned', host) > freshnessOf(workload) + 30 * SECOND) {
      this.verdicts.violation('restriction-lost', `${host} served ${workload} from a stale replica`);
    }
    this.clocks.checkSuccess(use);
    checkRewrap(this, use);
    checkEntry(this, use);
  }

  #checkRefusal(use: Use): void {
    const { operation, key, refusal } = use;
    if (deservedBy(use).includes(refusal.reason)) return;
    if (this.restrictions.mayRefuse(use) || this.clocks.explains(use) || this.spends.explains(use)) return;
    if (this.retries.explains(use) || isRefusedForTheft(this, use)) return;
    if (use.lacksActiveVersion && operation !== 'decrypt' && this.restrictions.mayHaveDisabled(key)) return;
    this.requireAccident(use, `${operation} with ${key}`);
  }
}

/** Returns the reasons with which a request must be refused. Empty if the policy allows it. */
function deservedBy({ workload, operation, fields, deserves = [] }: Use): readonly string[] {
  if (workload === 'stranger') return ['POLICY_DENIED'];
  // A claim would outlast the delegation under which `agent` acts.
  if (workload === 'agent' && operation === 'claim-key') return ['POLICY_DENIED'];
  const isUnderChangeFreeze = workload === 'on-call' && !(fields.emergency && fields.context?.reason);
  return isUnderChangeFreeze ? ['POLICY_DENIED'] : deserves;
}

function kindOf({ refusal, input }: Refused): Violation['kind'] {
  if (refusal.reason === 'RATE_LIMITED') return 'budget-withheld';
  return input === undefined ? 'refused' : 'data-unreadable';
}
