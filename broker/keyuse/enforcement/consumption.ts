/** What a permitted use costs, taken before the token is asked, under the first rule that has room for it. */

import type { Allowance, Decision, Limit, Observation } from '../../../policy/decision.ts';
import type { ApprovalBefore, Approvals, Petition } from '../../approvals/request/petition.ts';
import type { EntryDraft, EntryValue } from '../../audit/entry/entry.ts';
import { Failure } from '../../common/errors/failure.ts';
import { actsFor } from '../../identity/caller-facts.ts';
import type { WorkloadIdentity } from '../../identity/identity.ts';
import type { ReservationStore } from '../../state/tables/writes.ts';
import type { Call } from '../idempotency/call.ts';
import { type CostRecord, costsOf, type RequestUse } from '../idempotency/request-use.ts';
import { type Consumed, ConsumedBefore, ConsumedNow, NothingConsumed } from './consumed.ts';
import { encodeGuards } from './guards/guard-entries.ts';
import { Guards } from './guards/guards.ts';
import {
  type Charge,
  chargesFor,
  decodeCharges,
  encodeCharges,
  type LoggedCharge,
} from './limits/charges.ts';
import type { Admission, MemoryLimits } from './limits/memory-limits.ts';
import type { RefusalLimiter } from './limits/refusal-limiter.ts';
import { lookingAt } from './looking.ts';

export interface ConsumptionOptions {
  readonly limits: Pick<MemoryLimits, 'consume' | 'refusal'>;
  /** Whether `limits` takes from this one in the state, with the writes that it is given. Default: budgets for life. */
  readonly isLasting?: ((limit: Limit) => boolean) | undefined;
  /** Where guarded values are, and what is written together with what a use takes or gives back. */
  readonly state: ReservationStore;
  readonly refusals: Pick<RefusalLimiter, 'refused' | 'penalty'>;
  readonly approvals: Approvals;
  /** Monotonic milliseconds mapped to the epoch. */
  readonly now: () => number;
  /** The entry of a use that ran or may have run is durable. */
  readonly onUsed?: ((leafIndex: number, timeMs: number, entry: EntryDraft) => void) | undefined;
  /** A use has been counted that the log does not tell of. */
  readonly onCounted?: ((timeMs: number, charges: readonly LoggedCharge[]) => void) | undefined;
  /** Something could not be given back: it stays used. */
  readonly onError?: ((message: string, cause: unknown) => void) | undefined;
}

/** A permitted use, as far as its costs are concerned. */
export interface Costs {
  readonly decision: Decision;
  readonly identity: WorkloadIdentity;
  readonly key: string;
  readonly bytes: number;
  /** The caller asks for emergency access, where a rule has it. */
  readonly isEmergency: boolean;
  /** What people are to agree to; asked for only when a rule wants them to. */
  readonly petition: () => Omit<Petition, 'allowance'>;
  /** Of a request that carries an id: what it takes is taken once, however often it is made. */
  readonly request?: RequestUse | undefined;
}

const NO_GUARDS: readonly EntryValue[] = Object.freeze([]);

/** A use whose outcome is not known stays counted. */
export class Consumption {
  readonly #options: ConsumptionOptions;
  readonly #guards: Guards;
  readonly #isLasting: (limit: Limit) => boolean;

  constructor(options: ConsumptionOptions) {
    this.#options = options;
    this.#guards = new Guards(options.state);
    this.#isLasting = options.isLasting ?? (({ perMs }) => perMs === undefined);
  }

  /** Decides over the same stores, and takes nothing. */
  looking(): Consumption {
    return new Consumption(lookingAt(this.#options));
  }

  /** To be told of every durable entry of a use that ran or may have run. */
  recorded(leafIndex: number, entry: EntryDraft): void {
    this.#options.onUsed?.(leafIndex, this.#options.now(), entry);
  }

  /** To be told of a use that ran and has no entry: after a restart nothing else would know of it. */
  counted({ charges }: Consumed, { identity, key }: Pick<Costs, 'identity' | 'key'>): void {
    if (charges.length > 0)
      this.#options.onCounted?.(
        this.#options.now(),
        decodeCharges(charges, identity.spiffeId.id, key, actsFor(identity)),
      );
  }

  /** Resolves when people have agreed. @throws Failure when they have not, or nobody waits any longer */
  async approved(id: string, call: Call): Promise<void> {
    const giveUp = new AbortController();
    const stop = (): void => giveUp.abort();
    const cancelWait = call.atAnswerTime(stop);
    call.addEventListener('abort', stop);
    if (call.aborted) stop();
    try {
      await this.#options.approvals.approved(id, giveUp.signal);
    } catch (error) {
      if (!giveUp.signal.aborted) throw error;
      throw call.aborted
        ? new Failure('CANCELLED', 'the caller went away')
        : // Of all that ends a wait, what can still be approved: whoever asks again goes on waiting for the same.
          new Failure('APPROVAL_REQUIRED', 'not yet approved', {
            metadata: { approval: id, state: 'open', ...(call.isHurried ? { ask_again: 'true' } : {}) },
          });
    } finally {
      cancelWait();
      call.removeEventListener('abort', stop);
    }
  }

  /** @throws Failure RATE_LIMITED with `retry_after`, APPROVAL_REQUIRED with `approval` */
  take(costs: Costs): Consumed | Promise<Consumed> {
    const { alternatives, rule, observed } = costs.decision;
    if (observed !== undefined) return this.#takeObserved(costs);
    const first = alternatives?.[0];
    if (first === undefined) return new NothingConsumed(rule, undefined);
    if (isFree(first)) return new NothingConsumed(first.rule, first);
    return this.#takeFirst(alternatives!, costs);
  }

  /** Rules on probation count as if they were in force; only what they say has no effect. */
  async #takeObserved(costs: Costs): Promise<Consumed> {
    const { alternatives, rule, observed = [] } = costs.decision;
    const seen: Observation[] = [];
    // Rehearsed once for each request, as it is counted once.
    const rehearsed = costs.request?.earlier === undefined ? observed : [];
    for (const observation of rehearsed) {
      const charges = this.#charges(observation.limits, costs);
      const counted = charges.length === 0 || (await this.#rehearse(charges));
      seen.push(
        counted ? observation : { ...observation, missing: [...observation.missing, 'a limit is used up'] },
      );
    }
    const first = alternatives?.[0];
    const consumed =
      first === undefined
        ? new NothingConsumed(rule, undefined)
        : isFree(first)
          ? new NothingConsumed(first.rule, first)
          : await this.#takeFirst(alternatives!, costs);
    consumed.observed = seen;
    return consumed;
  }

  /** False: a limit would have refused. */
  async #rehearse(charges: readonly Charge[]): Promise<boolean> {
    try {
      return (await this.#options.limits.consume(charges, this.#options.now())).ok;
    } catch (error) {
      // What refuses nothing does not do so for want of a cluster's database either.
      if (error instanceof Failure && error.reason === 'STATE_UNAVAILABLE') return true;
      throw error;
    }
  }

  #charges(limits: Allowance['limits'], { identity, key, bytes }: Costs): readonly Charge[] {
    return chargesFor(limits, { spiffeId: identity.spiffeId.id, onBehalfOf: actsFor(identity), key, bytes });
  }

  async #takeFirst(alternatives: readonly Allowance[], costs: Costs): Promise<ConsumedNow | ConsumedBefore> {
    const { key, request } = costs;
    const { approvals, limits, state, onError = () => undefined } = this.#options;
    const before =
      request === undefined ? undefined : await this.#consumedBefore(alternatives, costs, request);
    if (before !== undefined) return before;
    const { id: spiffeId } = costs.identity.spiffeId;
    const now = this.#options.now();
    this.#refuseProbing(spiffeId, now);
    // Undefined: no rule will ever have room for this.
    let soonest: number | undefined;
    let needed: Failure | undefined;
    let otherKind: Allowance | undefined;
    for (const allowance of alternatives) {
      const { quorum } = allowance;
      // People are asked under one rule, and under an emergency's only when the caller says that it is one. Under the
      // others a request may use what has been agreed to already.
      if (quorum !== undefined && (needed !== undefined || quorum.emergency !== costs.isEmergency)) {
        if (!(await approvals.isApproved({ ...costs.petition(), allowance }))) {
          otherKind ??= allowance;
          continue;
        }
      }
      const charges = this.#charges(allowance.limits, costs);
      const record: CostRecord = {
        costs: request === undefined ? '' : costsOf(allowance),
        rule: allowance.rule,
        charges: encodeCharges(charges),
        guards: allowance.guards.length === 0 ? NO_GUARDS : encodeGuards(allowance.guards),
      };
      // Written with the first thing that is taken durably; the guards come last, and by themselves.
      const writes = allowance.limits.some(this.#isLasting) ? request?.take(record) : undefined;
      const admission = charges.length === 0 ? undefined : await limits.consume(charges, now, writes);
      if (admission !== undefined && !admission.ok) {
        // It was not written either.
        request?.forget();
        if (admission.retryAfterMs !== undefined)
          soonest = Math.min(soonest ?? Number.POSITIVE_INFINITY, admission.retryAfterMs);
        continue;
      }
      const options = {
        allowance,
        admission,
        key,
        request,
        record,
        guards: this.#guards,
        writer: state,
        onError,
      };
      try {
        if (quorum === undefined) return new ConsumedNow(options);
        const approval = await approvals.take({
          ...costs.petition(),
          allowance,
          alongside: request && ((...cited) => request.take(withApproval(record, ...cited))),
        });
        const { id, use } = approval;
        return new ConsumedNow({
          ...options,
          approval,
          record: withApproval(record, id, use, approval.record),
        });
      } catch (error) {
        // What was not approved did not run. But an approval whose store gave no answer may have given a use.
        const isUnanswered = error instanceof Failure && ['BUSY', 'STATE_UNAVAILABLE'].includes(error.reason);
        await new ConsumedNow({ ...options, isUnanswered }).settle('no');
        // One rule's refusal hides no other rule; what is broken for all of them is told at once.
        if (!(error instanceof Failure) || isUnanswered || error.reason.startsWith('AUDIT_')) throw error;
        if (needed === undefined || needed.reason !== 'APPROVAL_REQUIRED') needed = error;
      }
    }
    if (needed !== undefined) throw needed;
    // Only rules of the other kind are left: say so rather than that a limit is used up.
    if (otherKind !== undefined && soonest === undefined) {
      throw new Failure(
        'APPROVAL_REQUIRED',
        costs.isEmergency
          ? 'no rule has emergency access for this: ask without it'
          : 'people have to agree, and only a rule for emergencies lets them: ask for emergency access',
      );
    }
    throw this.#usedUp(spiffeId, now, soonest);
  }

  /** Whoever probes limits is refused before any is looked at. @throws Failure RATE_LIMITED */
  #refuseProbing(spiffeId: string, now: number): void {
    const penalty = this.#options.refusals.penalty(spiffeId, now);
    if (penalty !== undefined) throw rateLimited(penalty);
  }

  /** Counts a refusal by limits. `soonest`: milliseconds; undefined: they will never have room. */
  #usedUp(spiffeId: string, now: number, soonest: number | undefined): Failure {
    const more = this.#options.refusals.refused(spiffeId, now);
    return rateLimited(soonest === undefined ? undefined : Math.max(soonest, more ?? 0));
  }

  /** What an earlier try of this request took, where the rule under which it did still means the same. @throws Failure */
  async #consumedBefore(
    alternatives: readonly Allowance[],
    costs: Costs,
    request: RequestUse,
  ): Promise<ConsumedBefore | undefined> {
    await request.lookUp();
    const allowance = request.again(alternatives);
    if (allowance === undefined) return undefined;
    const { record } = request.earlier ?? {};
    const approval =
      allowance.quorum === undefined || record === undefined
        ? undefined
        : await this.#approvalOf({ ...costs.petition(), allowance }, record, request);
    // Last, for nothing else of it is given back. Budgets were taken with the record.
    const windows = allowance.limits.filter((limit) => !this.#isLasting(limit));
    const charges = request.earlier?.isCounted === false ? this.#charges(windows, costs) : [];
    const admission = charges.length === 0 ? undefined : await this.#takeWindows(charges, costs);
    const { key } = costs;
    return new ConsumedBefore({ allowance, approval, request, admission, guards: this.#guards, key });
  }

  /** @throws Failure RATE_LIMITED */
  async #takeWindows(charges: readonly Charge[], { identity }: Costs): Promise<Admission & { ok: true }> {
    const { id } = identity.spiffeId;
    const now = this.#options.now();
    this.#refuseProbing(id, now);
    const admission = await this.#options.limits.consume(charges, now);
    if (!admission.ok) throw this.#usedUp(id, now, admission.retryAfterMs);
    return admission;
  }

  async #approvalOf(petition: Petition, record: CostRecord, request: RequestUse): Promise<ApprovalBefore> {
    // People are not asked again; that they agreed to exactly this is looked at again.
    if (record.approval !== undefined) return this.#options.approvals.takenBefore(petition, record.approval);
    // The broker ended between what was taken first and this.
    const approval = await this.#options.approvals.take({
      ...petition,
      alongside: (...cited) => request.take(withApproval(record, ...cited)),
    });
    request.complete(withApproval(record, approval.id, approval.use, approval.record));
    return approval;
  }
}

function withApproval(costs: CostRecord, id: string, use: number, record: EntryValue): CostRecord {
  return { ...costs, approval: { id, use, record } };
}

function isFree({ limits, guards, quorum }: Allowance): boolean {
  return limits.length === 0 && guards.length === 0 && quorum === undefined;
}

function rateLimited(retryAfterMs: number | undefined): Failure {
  if (retryAfterMs === undefined) {
    return new Failure(
      'RATE_LIMITED',
      'a limit of the policy is used up for good, or smaller than this request',
    );
  }
  const seconds = Math.max(1, Math.ceil(retryAfterMs)) / 1000;
  return new Failure('RATE_LIMITED', `a limit of the policy is used up: try again in ${seconds} s`, {
    metadata: { retry_after: `${seconds}s` },
  });
}
