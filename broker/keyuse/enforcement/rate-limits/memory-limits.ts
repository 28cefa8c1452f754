/** Enforces the policy's rate limits (windows, counted in memory) and budgets (in the state database). */

import { burstOf, SmoothWindow, type UsageSpan } from '../../../../policy/counting/smooth-window.ts';
import type { Limit } from '../../../../policy/decision.ts';
import { Failure } from '../../../common/errors/failure.ts';
import type { Refusal, ReservationStore, Write } from '../../../state/tables/writes.ts';
import { budgetClaim, budgetsOf, budgetWaitMs, isBudget } from './budget-charges.ts';
import type { Charge } from './charges.ts';

export type Admission =
  | {
      readonly ok: true;
      /** The writes that release the budgets. Commit them at most once, if the operation provably did not run. */
      readonly returns: readonly Write[];
      /** Releases the window charges, under the same conditions. */
      release(): void;
    }
  | {
      readonly ok: false;
      readonly limit: Limit;
      /** Undefined if waiting cannot help: the limit is a lifetime budget, or the amount exceeds the limit itself. */
      readonly retryAfterMs: number | undefined;
    };

export type LimitRefusal = Admission & { readonly ok: false };

/** Usage from before this process started. */
export interface UsageHistory {
  /** Returns the usage in the last `perMs`, oldest first. @throws if it cannot be read */
  usage(counter: string, subject: string, perMs: number, nowMs: number): readonly UsageSpan[];
  /** Returns the subjects that have such usage. @throws if it cannot be read */
  subjects(counter: string, perMs: number, nowMs: number): readonly string[];
}

/** Reads the counters of rate limits, and neither charges nor stores any. */
export interface WindowReader {
  /** Returns every subject that may have used a rate limit in its present window. Some may appear twice. */
  subjectsOf(id: string, perMs: number, nowMs: number): readonly string[];
  /** Returns the milliseconds until the window admits the charge, or undefined if it does now. */
  waitMs(charge: Charge, nowMs: number): number | undefined;
}

export interface MemoryLimitsOptions {
  /** The store for budgets. */
  readonly state: Pick<ReservationStore, 'reserve' | 'refusal'>;
  /** If omitted, there was no usage before `startedMs`. */
  readonly history?: UsageHistory | undefined;
  /** When this process started, on the clock passed to `consume`. */
  readonly startedMs: number;
  /** Defaults to 65,536. */
  readonly maxSubjectsPerLimit?: number | undefined;
  /** The maximum number of counters in total. Defaults to 262,144. */
  readonly maxSubjects?: number | undefined;
}

interface Counter {
  readonly family: string;
  readonly subject: string;
  readonly window: SmoothWindow;
}

/** The request-independent data of a limit, computed once per policy. */
interface Plan {
  readonly family: string;
  readonly burst: number | undefined;
}

/** A window charge and its counter. `before` is the sum of the same request's earlier charges to that counter. */
interface Step {
  readonly charge: Charge;
  readonly plan: Plan;
  readonly counter: Pick<Counter, 'window'>;
  readonly before: number;
}

export const MAX_SUBJECTS = 65_536;
const NO_WRITES: readonly Write[] = [];
const NOTHING: Admission = { ok: true, returns: NO_WRITES, release: () => undefined };
// How long to wait before scanning all counters again, after a scan found none idle.
const RESCAN_AFTER_MS = 1000;

/**
 * One broker's limit counters. A request's windows are checked and charged in one turn of the event loop, so requests
 * cannot race. Its budgets are checked and charged in one store operation. The windows stay charged while that is
 * pending, which can refuse another request but never admits too many.
 *
 * Counters are keyed by the limit's id and period, so changing `max` keeps the count. Fully recovered counters are
 * evicted. If the table is full, new subjects get BUSY instead of going uncounted. A per-limit cap stops one limit from
 * filling the table.
 */
export class MemoryLimits implements WindowReader {
  readonly #options: MemoryLimitsOptions;
  readonly #maxSubjectsPerLimit: number;
  readonly #maxSubjects: number;
  readonly #plans = new WeakMap<Limit, Plan>();
  readonly #counters = new Map<string, Counter>();
  readonly #subjects = new Map<string, Set<string>>();
  #evictionCursor: MapIterator<[string, Counter]> = this.#counters.entries();
  #latestMs = Number.NEGATIVE_INFINITY;
  #fullUntilMs = Number.NEGATIVE_INFINITY;

  constructor(options: MemoryLimitsOptions) {
    this.#options = options;
    this.#maxSubjectsPerLimit = options.maxSubjectsPerLimit ?? MAX_SUBJECTS;
    this.#maxSubjects = options.maxSubjects ?? 262_144;
  }

  get size(): number {
    return this.#counters.size;
  }

  /**
   * Charges all limits or none. `nowMs` is monotonic time mapped to Unix milliseconds. `writes` commit atomically with
   * the budget charges, and are ignored if there are none. @throws Failure BUSY if a store is unavailable
   */
  consume(
    charges: readonly Charge[],
    nowMs: number,
    writes: readonly Write[] = NO_WRITES,
  ): Admission | Promise<Admission> {
    if (charges.length === 0) return NOTHING;
    const now = this.#advance(nowMs);
    const steps = this.#steps(charges, now);
    const refusal = this.#refusal(steps, now);
    const budgets = budgetsOf(charges);
    if (refusal !== undefined)
      return budgets.length === 0 ? refusal : this.#preferBudgetRefusal(refusal, charges);
    const undo = steps.map(({ charge, plan, counter: { window } }) => {
      const consumed = window.consume(charge.amount, charge.limit.max, plan.burst, now);
      return () => window.refund(consumed);
    });
    const release = (): void => {
      for (const step of undo.splice(0)) step();
    };
    const counted: Admission = { ok: true, returns: NO_WRITES, release };
    return budgets.length === 0 ? counted : this.#reserveBudgets(counted, budgets, writes);
  }

  /** Returns the refusal that `consume` would give, if any, without charging. */
  async refusal(charges: readonly Charge[], nowMs: number): Promise<LimitRefusal | undefined> {
    const now = this.#advance(nowMs);
    const refusal = this.#refusal(this.#steps(charges, now), now);
    return charges.some(isBudget) ? this.#preferBudgetRefusal(refusal, charges) : refusal;
  }

  subjectsOf(id: string, perMs: number, nowMs: number): string[] {
    const earlier = this.#historyWithin(perMs, nowMs)?.subjects(id, perMs, nowMs) ?? [];
    return [...(this.#subjects.get(familyOf(id, perMs)) ?? []), ...earlier];
  }

  waitMs(charge: Charge, nowMs: number): number | undefined {
    const now = this.#advance(nowMs);
    const window = this.#windowToRead(charge.limit.id, charge, now);
    return this.#waitFor({ charge, plan: this.#plan(charge.limit), counter: { window }, before: 0 }, now);
  }

  async #reserveBudgets(
    counted: Admission & { readonly ok: true },
    budgets: readonly Charge[],
    writes: readonly Write[],
  ): Promise<Admission> {
    const claims = budgets.map((charge) => budgetClaim(charge, this.#maxSubjectsPerLimit));
    let refusal: LimitRefusal | undefined;
    try {
      refusal = budgetRefusal(budgets, await this.#options.state.reserve(claims, writes));
    } catch (cause) {
      // Release the windows. The budget write may have succeeded, so any such charge stays.
      counted.release();
      throw asBusy('budgets cannot be written', cause);
    }
    if (refusal !== undefined) {
      counted.release();
      return refusal;
    }
    return { ...counted, returns: claims.map((claim) => ({ kind: 'give-back', claim })) };
  }

  /** Prefers the refusal of a budget that stays exhausted for longer than the window. */
  async #preferBudgetRefusal<T extends LimitRefusal | undefined>(
    refusal: T,
    charges: readonly Charge[],
  ): Promise<LimitRefusal | T> {
    const budgets = budgetsOf(charges);
    const claims = budgets.map((charge) => budgetClaim(charge, this.#maxSubjectsPerLimit));
    let ofBudget: LimitRefusal | undefined;
    try {
      ofBudget = budgetRefusal(budgets, await this.#options.state.refusal(claims));
    } catch (cause) {
      throw asBusy('budgets cannot be read', cause);
    }
    const inOrder = charges.map(({ limit }) => [refusal, ofBudget].find((one) => one?.limit === limit));
    return longest(inOrder) ?? refusal;
  }

  /** Clamps the time so that it never goes backwards, and evicts a few idle counters. */
  #advance(nowMs: number): number {
    if (!Number.isFinite(nowMs)) throw new TypeError('limits need a finite time');
    this.#latestMs = Math.max(this.#latestMs, nowMs);
    this.#dropIdle(2);
    return this.#latestMs;
  }

  #steps(charges: readonly Charge[], nowMs: number): Step[] {
    // Make room first. That evicts idle counters, and this request's new counters are idle until they are charged.
    for (const { limit, subject } of charges) {
      const { family } = this.#plan(limit);
      if (limit.perMs !== undefined && !this.#counters.has(nameOf(family, subject)))
        this.#evictCounters(family, nowMs);
    }
    const steps: Step[] = [];
    for (const charge of charges) {
      if (!Number.isSafeInteger(charge.amount) || charge.amount < 0)
        throw new TypeError('an amount must be a non-negative integer');
      const plan = this.#plan(charge.limit);
      if (isBudget(charge)) continue;
      const counter = this.#counter(charge, plan, nowMs);
      let before = 0;
      for (const other of steps) {
        if (other.plan.family === plan.family && other.charge.subject === charge.subject)
          before += other.charge.amount;
      }
      steps.push({ charge, plan, counter, before });
    }
    return steps;
  }

  #refusal(steps: readonly Step[], nowMs: number): LimitRefusal | undefined {
    let longestMs = 0;
    let refusing: Limit | undefined;
    for (const step of steps) {
      const waitMs = this.#waitFor(step, nowMs);
      // Report the longest wait, after which every limit admits the request.
      if (waitMs !== undefined && (refusing === undefined || waitMs > longestMs)) {
        longestMs = waitMs;
        refusing = step.charge.limit;
      }
    }
    if (refusing === undefined) return undefined;
    return {
      ok: false,
      limit: refusing,
      retryAfterMs: longestMs === Number.POSITIVE_INFINITY ? undefined : longestMs,
    };
  }

  #waitFor({ charge, plan, counter, before }: Step, nowMs: number): number | undefined {
    const amount = before + charge.amount;
    const { max } = charge.limit;
    const own = counter.window.waitFor(amount, max, plan.burst, nowMs);
    if (charge.formerWindows === undefined) return own;
    const former = charge.formerWindows.map((id) => this.#windowToRead(id, charge, nowMs));
    const together = counter.window.with(former, nowMs).waitFor(amount, max, undefined, nowMs);
    return together === undefined ? own : Math.max(together, own ?? 0);
  }

  /** Stores no counter, so that a policy change or a survey takes no more room in the table. */
  #windowToRead(id: string, { limit: { perMs = 0 }, subject }: Charge, nowMs: number): SmoothWindow {
    const known = this.#counters.get(nameOf(familyOf(id, perMs), subject));
    return known?.window ?? new SmoothWindow(perMs, this.#usage(id, subject, perMs, nowMs), nowMs);
  }

  #plan(limit: Limit): Plan {
    let plan = this.#plans.get(limit);
    if (plan === undefined) {
      const { perMs } = limit;
      if (!(limit.max >= 0) || (perMs !== undefined && !(perMs >= 1)))
        throw new TypeError(`limit \`${limit.id}\` has no usable numbers`);
      plan = { family: familyOf(limit.id, perMs), burst: burstOf(limit) };
      this.#plans.set(limit, plan);
    }
    return plan;
  }

  #counter({ limit, subject }: Charge, { family }: Plan, nowMs: number): Counter {
    const name = nameOf(family, subject);
    const known = this.#counters.get(name);
    if (known !== undefined) return known;
    const perMs = limit.perMs!;
    const history = this.#usage(limit.id, subject, perMs, nowMs);
    const counter = { family, subject, window: new SmoothWindow(perMs, history, nowMs) };
    this.#counters.set(name, counter);
    this.#subjects.getOrInsertComputed(family, () => new Set()).add(subject);
    return counter;
  }

  #evictCounters(family: string, nowMs: number): void {
    if (this.#hasCapacity(family)) return;
    if (nowMs >= this.#fullUntilMs) {
      this.#dropIdle(this.#counters.size + 1);
      if (this.#hasCapacity(family)) return;
      // A full scan for every new subject would allow a denial of service.
      this.#fullUntilMs = nowMs + RESCAN_AFTER_MS;
    }
    throw tooManySubjects();
  }

  #hasCapacity(family: string): boolean {
    const subjects = this.#subjects.get(family)?.size ?? 0;
    return this.#counters.size < this.#maxSubjects && subjects < this.#maxSubjectsPerLimit;
  }

  /** Checks the next `count` counters in round-robin order and evicts the idle ones. */
  #dropIdle(count: number): void {
    for (let i = 0; i < count; i++) {
      const next = this.#evictionCursor.next();
      if (next.done === true) {
        this.#evictionCursor = this.#counters.entries();
        continue;
      }
      const [name, counter] = next.value;
      if (!counter.window.isIdle(this.#latestMs)) continue;
      this.#counters.delete(name);
      const subjects = this.#subjects.get(counter.family);
      subjects?.delete(counter.subject);
      if (subjects?.size === 0) this.#subjects.delete(counter.family);
    }
  }

  /** Once the process has run for a whole window, all relevant usage is in memory. */
  #historyWithin(perMs: number, nowMs: number): UsageHistory | undefined {
    return nowMs - this.#options.startedMs >= perMs ? undefined : this.#options.history;
  }

  #usage(id: string, subject: string, perMs: number, nowMs: number): readonly UsageSpan[] | undefined {
    try {
      return this.#historyWithin(perMs, nowMs)?.usage(id, subject, perMs, nowMs);
    } catch (cause) {
      throw asBusy('limits cannot be read', cause);
    }
  }
}

/** Returns the refusal with the longest wait, after which every limit admits the request. On a tie, the first. */
export function longest(refusals: readonly (LimitRefusal | undefined)[]): LimitRefusal | undefined {
  const waitOf = ({ retryAfterMs }: LimitRefusal): number => retryAfterMs ?? Number.MAX_VALUE;
  return refusals
    .filter((refusal) => refusal !== undefined)
    .sort((a, b) => waitOf(b) - waitOf(a))
    .at(0);
}

/** Converts the store's refusal. @throws Failure BUSY if the cause is too many subjects and not an exhausted budget */
function budgetRefusal(budgets: readonly Charge[], refusal: Refusal | undefined): LimitRefusal | undefined {
  if (refusal === undefined) return undefined;
  if (refusal.why !== 'used-up') throw tooManySubjects();
  const charge = budgets[refusal.claim]!;
  return { ok: false, limit: charge.limit, retryAfterMs: budgetWaitMs(charge) };
}

function familyOf(id: string, perMs: number | undefined): string {
  return `${perMs ?? 'life'} ${id}`;
}

function nameOf(family: string, subject: string): string {
  return `${family}\n${subject}`;
}

export function tooManySubjects(): Failure {
  return new Failure('BUSY', 'too many callers are being rate-limited at once');
}

export function asBusy(what: string, cause: unknown): Failure {
  return cause instanceof Failure ? cause : new Failure('BUSY', what, { cause });
}
