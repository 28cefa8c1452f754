/** Reserves limits, guards and approvals before the token call, under the first rule that has capacity. */

import type { Allowance, Decision, DryRunOutcome, Limit } from '../../../policy/decision.ts';
import type {
  ApprovalRequirement,
  Approvals,
  PriorApprovalUse,
} from '../../approvals/request/approval-requirement.ts';
import { stillOpenFailure } from '../../approvals/request/still-open.ts';
import type { EntryDraft, EntryValue } from '../../audit/entry/entry.ts';
import { Failure } from '../../common/errors/failure.ts';
import { actsFor } from '../../identity/caller-facts.ts';
import type { Call } from '../idempotency/call.ts';
import { allowanceDigest, type ReservationRecord, type RetryState } from '../idempotency/retry-state.ts';
import { DryRunReservation } from './dry-run-reservation.ts';
import { dryRunStores } from './dry-run-stores.ts';
import { encodeGuards } from './guards/guard-entries.ts';
import { Guards } from './guards/guards.ts';
import { GuessCounter, type GuessStores } from './guess-counter.ts';
import { limitFailure, probingFailure } from './limit-failure.ts';
import {
  type Charge,
  chargesFor,
  counterOf,
  decodeCharges,
  encodeCharges,
  type LoggedCharge,
} from './rate-limits/charges.ts';
import { type Admission, asBusy, type LimitRefusal, type MemoryLimits } from './rate-limits/memory-limits.ts';
import type { PeriodSelector } from './rate-limits/period-selector.ts';
import type { RefusalLimiter } from './rate-limits/refusal-limiter.ts';
import { Releases } from './releases.ts';
import {
  type EmptyReservation,
  freeReservation,
  InheritedReservation,
  NewReservation,
  type NewReservationOptions,
  type ReservationRequest,
  type UseReservation,
} from './reservation.ts';
import { type Exhaustion, type RuleRefusal, RuleRefusals } from './rule-refusals.ts';

export interface EnforcerOptions extends GuessStores {
  readonly limits: Pick<MemoryLimits, 'consume' | 'refusal'>;
  /** True if `limits` stores this limit's charges durably with the accompanying writes. Defaults to budgets only. */
  readonly isDurable?: ((limit: Limit) => boolean) | undefined;
  /** Without it, a request under a calendar limit fails. */
  readonly periods?: Pick<PeriodSelector, 'select'> | undefined;
  readonly refusals: Pick<RefusalLimiter, 'refused' | 'penalty'>;
  readonly approvals: Approvals;
  /** Without it, a release that the database cannot take is never sent again. */
  readonly releases?: Releases | undefined;
  /** Returns monotonic time mapped to Unix milliseconds. */
  readonly now: () => number;
  /** Called when the audit entry of a use that ran, or may have run, is durable. */
  readonly onUsed?: ((leafIndex: number, timeMs: number, entry: EntryDraft) => void) | undefined;
  /** Called when a use without an audit entry has been counted. */
  readonly onCounted?: ((timeMs: number, charges: readonly LoggedCharge[]) => void) | undefined;
}

type RuleOutcome = { readonly kind: 'reserved'; readonly reservation: NewReservation } | RuleRefusal;

const NO_GUARDS: readonly EntryValue[] = Object.freeze([]);

/** A use with an unknown outcome stays counted. */
export class Enforcer {
  readonly guesses: GuessCounter;
  readonly #options: EnforcerOptions;
  readonly #guards: Guards;
  readonly #releases: Releases;
  readonly #isDurable: (limit: Limit) => boolean;

  constructor(options: EnforcerOptions) {
    this.#options = options;
    this.guesses = new GuessCounter(options);
    this.#guards = new Guards(options.state, undefined, (id) => options.carried?.formerIds(id) ?? []);
    this.#releases = options.releases ?? new Releases(options.state, options.onError);
    this.#isDurable = options.isDurable ?? (({ perMs }) => perMs === undefined);
  }

  dryRun(): Enforcer {
    return new Enforcer(dryRunStores(this.#options));
  }

  /** Call this for every durable audit entry of a use that ran or may have run. */
  recorded(leafIndex: number, entry: EntryDraft): void {
    this.#options.onUsed?.(leafIndex, this.#options.now(), entry);
  }

  /** Call this for a use that ran and has no audit entry, so that it still counts after a restart. */
  counted(
    { charges }: UseReservation,
    { identity, key }: Pick<ReservationRequest, 'identity' | 'key'>,
  ): void {
    if (charges.length > 0)
      this.#options.onCounted?.(
        this.#options.now(),
        decodeCharges(charges, identity.spiffeId.id, key, actsFor(identity)),
      );
  }

  /** Resolves when the approval is granted. @throws Failure if it is not, or if the call is cancelled or times out */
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
        : stillOpenFailure(id, error, call.isHurried);
    } finally {
      cancelWait();
      call.removeEventListener('abort', stop);
    }
  }

  /** @throws Failure RATE_LIMITED with `retry_after`, or APPROVAL_REQUIRED with `approval` */
  take(costs: ReservationRequest): UseReservation | Promise<UseReservation> {
    const { observed } = costs.decision;
    return observed === undefined ? this.#reserve(costs) : this.#reserveWithDryRun(costs, observed);
  }

  #reserve(costs: ReservationRequest): EmptyReservation | Promise<NewReservation | InheritedReservation> {
    const { decision } = costs;
    return freeReservation(decision) ?? this.#reserveFirst(decision.alternatives ?? [], costs);
  }

  /** Charges the limits of dry-run rules as if they were enforced. Their verdicts are only recorded. */
  async #reserveWithDryRun(
    costs: ReservationRequest,
    observed: NonNullable<Decision['observed']>,
  ): Promise<UseReservation> {
    // A request is counted only once, so skip dry-run rules on a retry.
    const observedRules = costs.request?.earlier === undefined ? observed : [];
    const reservation = new DryRunReservation(await this.#reserve(costs), this.#releases);
    try {
      reservation.observed = await this.#observe(observedRules, reservation, costs);
    } catch (error) {
      await reservation.settle('no');
      throw error;
    }
    return reservation;
  }

  /** Rules can share a named limit, so it skips the counters that the deciding rule or another dry-run rule has charged. */
  async #observe(
    observed: readonly DryRunOutcome[],
    reservation: DryRunReservation,
    costs: ReservationRequest,
  ): Promise<DryRunOutcome[]> {
    const nameOf = ({ limit, subject }: Charge): string => `${limit.id} ${subject}`;
    const counted = new Set(this.#charges(reservation.allowance?.limits ?? [], costs).map(nameOf));
    const seen: DryRunOutcome[] = [];
    for (const observation of observed) {
      const charges = this.#charges(observation.limits, costs).filter((one) => !counted.has(nameOf(one)));
      if (charges.length > 0 && !(await this.#chargeDryRun(charges, reservation))) {
        seen.push({ ...observation, missing: [...observation.missing, 'a limit is used up'] });
        continue;
      }
      for (const charge of charges) counted.add(nameOf(charge));
      seen.push(observation);
    }
    return seen;
  }

  /** Charges a dry-run rule's limits. Returns false if one of them would have refused. */
  async #chargeDryRun(charges: readonly Charge[], reservation: DryRunReservation): Promise<boolean> {
    try {
      const admission = await this.#options.limits.consume(charges, this.#options.now());
      if (admission.ok) reservation.add(admission);
      return admission.ok;
    } catch (error) {
      // A dry-run rule must not fail a request, even if the cluster's database is unavailable.
      if (error instanceof Failure && error.reason === 'STATE_UNAVAILABLE') return true;
      throw error;
    }
  }

  #charges(limits: Allowance['limits'], { identity, key, bytes }: ReservationRequest): readonly Charge[] {
    const use = { spiffeId: identity.spiffeId.id, onBehalfOf: actsFor(identity), key, bytes };
    return chargesFor(limits, use).map((charge) => this.#withCarried(this.#withPeriod(charge)));
  }

  /** @throws Failure BUSY */
  #withCarried(charge: Charge): Charge {
    try {
      return this.#options.carried?.withCarried(charge) ?? charge;
    } catch (cause) {
      throw asBusy('limits cannot be read', cause);
    }
  }

  /** @throws Failure BUSY */
  #withPeriod(charge: Charge): Charge {
    const { id, calendar } = charge.limit;
    if (calendar === undefined) return charge;
    try {
      return { ...charge, period: this.#options.periods?.select(id, calendar) };
    } catch (cause) {
      throw asBusy('budgets cannot be read', cause);
    }
  }

  /** Reuses an earlier try's reservations, or else tries each rule in turn. */
  async #reserveFirst(
    alternatives: readonly Allowance[],
    costs: ReservationRequest,
  ): Promise<NewReservation | InheritedReservation> {
    const { request } = costs;
    const inherited = request && (await this.#earlierReservation(alternatives, costs, request));
    if (inherited !== undefined) return inherited;
    const { id: spiffeId } = costs.identity.spiffeId;
    const now = this.#options.now();
    this.#refuseProbing(spiffeId, now);
    const suited = suitedToList(alternatives, costs);
    try {
      return await this.#tryRules(suited, costs, now);
    } catch (error) {
      if (!(error instanceof Failure) || error.reason !== 'STATE_UNAVAILABLE') throw error;
      return this.#breakGlassInOutage(suited, costs, error);
    }
  }

  /** An ordinary rule that needs the cluster's database must not block an emergency rule that does not. */
  async #breakGlassInOutage(
    alternatives: readonly Allowance[],
    costs: ReservationRequest,
    outage: Failure,
  ): Promise<NewReservation> {
    for (const allowance of alternatives) {
      if (!allowance.isBreakGlass || allowance.limits.some(this.#isDurable)) continue;
      // The ordinary rule's record was not acknowledged. If it was written, its charge stays spent.
      costs.request?.forget();
      const outcome = await this.#tryRule(allowance, costs, this.#options.now(), true);
      if (outcome.kind === 'reserved') return outcome.reservation;
    }
    throw outage;
  }

  async #tryRules(
    alternatives: readonly Allowance[],
    costs: ReservationRequest,
    now: number,
  ): Promise<NewReservation> {
    const { id: spiffeId } = costs.identity.spiffeId;
    const refusals = new RuleRefusals();
    for (const allowance of alternatives) {
      const outcome = await this.#tryRule(allowance, costs, now, refusals.hasAskedApprovers);
      if (outcome.kind === 'reserved') return outcome.reservation;
      refusals.add(allowance.rule, outcome);
    }
    costs.onRefused?.(refusals);
    throw (
      refusals.approvalFailure(costs.decision, costs.isEmergency) ??
      this.#exhausted(spiffeId, now, refusals.soonest)
    );
  }

  /** Reserves under one rule: its limits, then its approval. @throws Failure if the error would affect every rule */
  async #tryRule(
    allowance: Allowance,
    costs: ReservationRequest,
    now: number,
    hasAskedApprovers: boolean,
  ): Promise<RuleOutcome> {
    const { approvals, limits } = this.#options;
    const { key, request } = costs;
    const { quorum } = allowance;
    // Only one rule, whose emergency flag matches the caller's, may open an approval. Others use existing ones.
    if (quorum !== undefined && (hasAskedApprovers || quorum.emergency !== costs.isEmergency)) {
      const isApproved = await approvals.isApproved({ ...costs.approvalRequirement(), allowance });
      if (!isApproved) return { kind: 'may-not-ask' };
    }
    const charges = this.#charges(allowance.limits, costs);
    const record = recordOf(allowance, charges, request);
    // The request's record is written with the first durable reservation. Guards come last, in their own write.
    const writes = allowance.limits.some(this.#isDurable) ? request?.take(record) : undefined;
    const admission = charges.length === 0 ? undefined : await limits.consume(charges, now, writes);
    if (admission?.ok === false) {
      // The refused reservation did not write the record either.
      request?.forget();
      // The period may have ended meanwhile, or another broker may have closed it.
      if (charges.some((charge) => counterOf(this.#withPeriod(charge)) !== counterOf(charge))) {
        return this.#tryRule(allowance, costs, now, hasAskedApprovers);
      }
      return exhaustedBy(admission, charges);
    }
    const charged = {
      allowance,
      admission,
      key,
      request,
      record,
      guards: this.#guards,
      releases: this.#releases,
    };
    if (quorum === undefined) return { kind: 'reserved', reservation: new NewReservation(charged) };
    return this.#addApproval(charged, costs);
  }

  /** Reserves a use of the rule's approval, or else releases the limits that were charged for it. */
  async #addApproval(charged: NewReservationOptions, costs: ReservationRequest): Promise<RuleOutcome> {
    const { allowance, record, request } = charged;
    const unapproved = new NewReservation(charged);
    try {
      const approval = await this.#options.approvals.take({
        ...costs.approvalRequirement(),
        allowance,
        alongside: request && ((...cited) => request.take(withApproval(record, ...cited))),
        holder: unapproved,
      });
      const approved = withApproval(record, approval.id, approval.use, approval.record);
      return {
        kind: 'reserved',
        reservation: new NewReservation({ ...charged, approval, record: approved }),
      };
    } catch (error) {
      await unapproved.settle('no');
      if (!(error instanceof Failure) || affectsEveryRule(error)) throw error;
      return { kind: 'not-approved', failure: error };
    }
  }

  /** Refuses a workload that has had too many refusals, before any limit is checked. @throws Failure RATE_LIMITED */
  #refuseProbing(spiffeId: string, now: number): void {
    const penalty = this.#options.refusals.penalty(spiffeId, now);
    if (penalty !== undefined) throw probingFailure(penalty);
  }

  /** Counts a refusal and returns its error. */
  #exhausted(spiffeId: string, now: number, exhaustion: Exhaustion | undefined): Failure {
    const penaltyMs = this.#options.refusals.refused(spiffeId, now);
    if (exhaustion === undefined) return new Failure('RATE_LIMITED', 'no rule has capacity for this request');
    return limitFailure(exhaustion, penaltyMs);
  }

  /** Returns an earlier try's reservations, if their rule is unchanged. @throws Failure */
  async #earlierReservation(
    alternatives: readonly Allowance[],
    costs: ReservationRequest,
    request: RetryState,
  ): Promise<InheritedReservation | undefined> {
    await request.lookUp();
    const allowance = request.reusableAllowance(alternatives);
    if (allowance === undefined) return undefined;
    const { record } = request.earlier ?? {};
    const approval =
      allowance.quorum === undefined || record === undefined
        ? undefined
        : await this.#approvalOf({ ...costs.approvalRequirement(), allowance }, record, request);
    // Charge windows last, because a later error would not release them. Budgets were reserved with the record.
    const windows = allowance.limits.filter((limit) => !this.#isDurable(limit));
    const charges = request.earlier?.isCounted === false ? this.#charges(windows, costs) : [];
    const admission = charges.length === 0 ? undefined : await this.#chargeWindows(charges, costs);
    const { key } = costs;
    return new InheritedReservation({ allowance, approval, request, admission, guards: this.#guards, key });
  }

  /** @throws Failure RATE_LIMITED */
  async #chargeWindows(
    charges: readonly Charge[],
    { identity }: ReservationRequest,
  ): Promise<Admission & { ok: true }> {
    const { id } = identity.spiffeId;
    const now = this.#options.now();
    this.#refuseProbing(id, now);
    const admission = await this.#options.limits.consume(charges, now);
    if (!admission.ok) throw this.#exhausted(id, now, exhaustedBy(admission, charges));
    return admission;
  }

  async #approvalOf(
    approvalRequirement: ApprovalRequirement,
    record: ReservationRecord,
    request: RetryState,
  ): Promise<PriorApprovalUse> {
    // Approvers are not asked again, but their approval is verified again against this exact request.
    const prior = record.approval;
    if (prior !== undefined)
      return this.#options.approvals.revalidateUse(approvalRequirement, prior).catch((error: unknown) => {
        if (!(error instanceof Failure) || error.reason !== 'APPROVAL_REQUIRED') throw error;
        // This request ID can never use another approval.
        const metadata = { ...error.metadata, signed_under: prior.id };
        throw new Failure(error.reason, `${error.message}; to ask again, use a new request ID`, {
          metadata,
        });
      });
    // The broker stopped after the first reservation and before reserving the approval.
    const approval = await this.#options.approvals.take({
      ...approvalRequirement,
      alongside: (...cited) => request.take(withApproval(record, ...cited)),
      holder: {
        noteWritten: () => request.noteWritten(),
        noteUnacknowledged: () => undefined,
        releaseWith: (uses) => this.#releases.write([...request.forget(), ...uses], request),
      },
    });
    request.complete(withApproval(record, approval.id, approval.use, approval.record));
    return approval;
  }
}

/**
 * Where rules for checksum lists stand beside other approval rules, a request with a list uses only the former, and a
 * request without one only the latter. Their order then does not matter, and an unlisted file cannot use a grant.
 */
function suitedToList(alternatives: readonly Allowance[], costs: ReservationRequest): readonly Allowance[] {
  if (!alternatives.some(({ quorum }) => quorum?.covers === 'manifest')) return alternatives;
  const hasList = costs.approvalRequirement().manifest !== undefined;
  const suited = alternatives.filter(
    ({ quorum }) => quorum === undefined || quorum.emergency || (quorum.covers === 'manifest') === hasList,
  );
  return suited.some(({ quorum }) => !quorum?.emergency) ? suited : alternatives;
}

function affectsEveryRule({ reason }: Failure): boolean {
  return reason === 'BUSY' || reason === 'STATE_UNAVAILABLE' || reason.startsWith('AUDIT_');
}

function exhaustedBy({ limit, retryAfterMs }: LimitRefusal, charges: readonly Charge[]): Exhaustion {
  const { period } = charges.find((charge) => charge.limit === limit) ?? {};
  return { kind: 'exhausted', retryAfterMs, limit, period };
}

function recordOf(
  allowance: Allowance,
  charges: readonly Charge[],
  request: RetryState | undefined,
): ReservationRecord {
  return {
    costs: request === undefined ? '' : allowanceDigest(allowance),
    rule: allowance.rule,
    charges: encodeCharges(charges),
    guards: allowance.guards.length === 0 ? NO_GUARDS : encodeGuards(allowance.guards),
  };
}

function withApproval(
  costs: ReservationRecord,
  id: string,
  use: number,
  record: EntryValue,
): ReservationRecord {
  return { ...costs, approval: { id, use, record } };
}
