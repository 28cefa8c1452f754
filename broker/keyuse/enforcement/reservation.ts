/** Holds a permitted use's reservations of limits, guards and approvals until its outcome is known. */

import type { Allowance, Decision, DryRunOutcome, Guard } from '../../../policy/decision.ts';
import type {
  ApprovalRequirement,
  ApprovalUse,
  PriorApprovalUse,
  UseHolder,
} from '../../approvals/request/approval-requirement.ts';
import type { EntryValue } from '../../audit/entry/entry.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { WorkloadIdentity } from '../../identity/identity.ts';
import type { Performed } from '../../proto/reasons.ts';
import { isUnacknowledged } from '../../state/sqlite/port.ts';
import type { Write } from '../../state/tables/writes.ts';
import { type ReservationRecord, type RetryState, retryContentDiffers } from '../idempotency/retry-state.ts';
import type { GuardReservation, Guards } from './guards/guards.ts';
import type { Admission } from './rate-limits/memory-limits.ts';
import type { Releases } from './releases.ts';
import type { RuleRefusals } from './rule-refusals.ts';

export interface ReservationRequest {
  readonly decision: Decision;
  readonly identity: WorkloadIdentity;
  readonly key: string;
  readonly bytes: number;
  readonly isEmergency: boolean;
  /** Describes the operation to approve. Called only if a rule requires approval. */
  readonly approvalRequirement: () => Omit<ApprovalRequirement, 'allowance'>;
  /** Set if the request has an id. Its retries are then not charged again. */
  readonly request?: RetryState | undefined;
  /** Called before the error is thrown, if every rule was tried and none can serve the request. */
  readonly onRefused?: ((refusals: RuleRefusals) => void) | undefined;
}

export interface UseReservation {
  /** The deciding rule, which is the first whose limits had capacity. */
  readonly rule: string;
  readonly allowance: Allowance | undefined;
  /** Encoded for the audit entry, from which they are recounted after a restart. */
  readonly charges: readonly EntryValue[];
  readonly guards: readonly EntryValue[];
  readonly approval: Pick<ApprovalUse, 'record' | 'rejectionReason'> | undefined;
  /** The verdicts of dry-run rules, with their unmet requirements. */
  readonly observed: readonly DryRunOutcome[];
  /** The record that a retry reuses. Undefined if nothing was reserved. */
  readonly record: ReservationRecord | undefined;
  /**
   * Durably reserves the guard values for exactly this content, before the call to the token with serial `token`. If it
   * returns a promise, await it, then recheck the use in the same turn of the event loop as the send.
   * @throws Failure POLICY_DENIED; BUSY if the state database is unavailable
   */
  reserve(contentSha256: () => Uint8Array, token: string): Promise<void> | undefined;
  /**
   * Releases everything if `performed` is `no`, and otherwise commits it. Only the first call has an effect. Never
   * rejects: a reservation that cannot be released stays used.
   */
  settle(performed: Performed): Promise<void> | undefined;
}

const NO_VALUES: readonly EntryValue[] = Object.freeze([]);
const NOTHING_OBSERVED: readonly DryRunOutcome[] = Object.freeze([]);

/** The empty reservation of a rule without limits, guards or approvals. */
export class EmptyReservation implements UseReservation {
  readonly rule: string;
  readonly allowance: Allowance | undefined;
  readonly charges = NO_VALUES;
  readonly guards = NO_VALUES;
  readonly approval = undefined;
  readonly record = undefined;
  observed = NOTHING_OBSERVED;

  constructor(rule: string, allowance: Allowance | undefined) {
    this.rule = rule;
    this.allowance = allowance;
  }

  reserve(): undefined {
    // There are no guards to reserve.
  }

  settle(): undefined {
    // There is nothing to release.
  }
}

/** Returns the reservation of a decision whose first rule has nothing to reserve, and otherwise undefined. */
export function freeReservation({ alternatives = [], rule }: Decision): EmptyReservation | undefined {
  const [first] = alternatives;
  if (first === undefined) return new EmptyReservation(rule, undefined);
  return isFree(first) ? new EmptyReservation(first.rule, first) : undefined;
}

function isFree({ limits, guards, quorum }: Allowance): boolean {
  return limits.length === 0 && guards.length === 0 && quorum === undefined;
}

export interface NewReservationOptions {
  readonly allowance: Allowance;
  readonly record: ReservationRecord;
  readonly admission: (Admission & { readonly ok: true }) | undefined;
  readonly approval?: ApprovalUse | undefined;
  readonly guards: Guards;
  readonly releases: Releases;
  readonly key: string;
  readonly request: RetryState | undefined;
}

/** Reservations made by the current try. */
export class NewReservation implements UseReservation, UseHolder {
  observed = NOTHING_OBSERVED;
  readonly #options: NewReservationOptions;
  #reservation: (GuardReservation & { readonly ok: true }) | undefined;
  #content: Buffer | undefined;
  /** True while a write that adds to the reservation has no known outcome. */
  #isUnacknowledged = false;
  #isSettled = false;

  /** Construct it once its limits and its approval, if any, are reserved. */
  constructor(options: NewReservationOptions) {
    this.#options = options;
    this.noteWritten();
  }

  get rule(): string {
    return this.allowance.rule;
  }

  get allowance(): Allowance {
    return this.#options.allowance;
  }

  get record(): ReservationRecord {
    return this.#options.record;
  }

  get charges(): readonly EntryValue[] {
    return this.record.charges;
  }

  get guards(): readonly EntryValue[] {
    return this.record.guards;
  }

  get approval(): ApprovalUse | undefined {
    return this.#options.approval;
  }

  reserve(contentSha256: () => Uint8Array, token: string): Promise<void> | undefined {
    const { request } = this.#options;
    if (this.allowance.guards.length === 0 && request === undefined) return undefined;
    const content = contentSha256();
    // A second attempt reuses the first one's reservation, but only for identical content.
    if (this.#content !== undefined && !this.#content.equals(content)) throw retryContentDiffers();
    const guards = this.#content === undefined ? this.allowance.guards : [];
    // A guard value is stored with the request's full record, even if none of its other reservations is durable.
    if (guards.length > 0) request?.take(this.record);
    const writes = request?.beforeSend(content, token) ?? [];
    return guards.length + writes.length === 0 ? undefined : this.#reserve(guards, content, writes);
  }

  async #reserve(guards: readonly Guard[], content: Uint8Array, writes: readonly Write[]): Promise<void> {
    this.#isUnacknowledged = true;
    let reservation: GuardReservation;
    try {
      reservation = await this.#options.guards.reserve(guards, this.#options.key, content, writes);
    } catch (error) {
      this.#isUnacknowledged = isUnacknowledged(error);
      throw error;
    }
    this.#isUnacknowledged = false;
    if (!reservation.ok) throw new Failure('POLICY_DENIED', reservation.message);
    if (guards.length === 0) return;
    this.#reservation = reservation;
    this.#content = Buffer.from(content);
  }

  noteWritten(): void {
    this.#options.request?.noteWritten();
  }

  noteUnacknowledged(): void {
    this.#isUnacknowledged = true;
  }

  async settle(performed: Performed): Promise<void> {
    if (this.#isSettled) return;
    this.#isSettled = true;
    const { approval, admission, request } = this.#options;
    if (performed === 'no') admission?.release();
    // Keep an unacknowledged reservation if it has a stored record, through which a retry can find and reuse it.
    if (performed !== 'no' || (this.#isUnacknowledged && request?.storedDigest !== undefined)) {
      this.#reservation?.keep();
      approval?.keep();
      return;
    }
    if (approval !== undefined) return approval.release((uses) => this.releaseWith(uses));
    // `Releases` has reported the error.
    await this.releaseWith([]).catch(() => undefined);
  }

  /** Writes atomically, so that a crash cannot leave a value reserved for a request that cannot be retried. */
  releaseWith(uses: readonly Write[]): Promise<void> {
    const { admission, request, releases } = this.#options;
    this.#isSettled = true;
    admission?.release();
    const writes = [
      ...(request?.forget() ?? []),
      ...(admission?.returns ?? []),
      ...(this.#reservation?.returns ?? []),
      ...uses,
    ];
    return releases.write(writes, request);
  }
}

interface InheritedReservationOptions
  extends Pick<NewReservationOptions, 'allowance' | 'admission' | 'guards' | 'key'> {
  readonly approval: PriorApprovalUse | undefined;
  readonly request: RetryState;
}

/**
 * Reservations inherited from an earlier try of the same request. They stay used whatever this try's outcome. Guards
 * are reserved again for the identical content, or for the first time if the broker stopped before reserving them.
 */
export class InheritedReservation implements UseReservation {
  readonly allowance: Allowance;
  readonly charges: readonly EntryValue[];
  readonly guards: readonly EntryValue[];
  readonly approval: Pick<ApprovalUse, 'record' | 'rejectionReason'> | undefined;
  readonly record: ReservationRecord | undefined;
  observed = NOTHING_OBSERVED;
  readonly #options: InheritedReservationOptions;
  #isSettled = false;

  constructor(options: InheritedReservationOptions) {
    const { record, leafIndex } = options.request.earlier ?? {};
    this.#options = options;
    this.allowance = options.allowance;
    // Charges appear only in the request's first audit entry.
    this.charges = leafIndex === undefined ? (record?.charges ?? NO_VALUES) : NO_VALUES;
    this.guards = record?.guards ?? NO_VALUES;
    this.approval = options.approval;
    this.record = record;
  }

  get rule(): string {
    return this.allowance.rule;
  }

  reserve(contentSha256: () => Uint8Array, token: string): Promise<void> | undefined {
    const content = contentSha256();
    const writes = this.#options.request.beforeSend(content, token);
    const { guards } = this.allowance;
    return guards.length + writes.length === 0 ? undefined : this.#reserve(guards, content, writes);
  }

  async #reserve(guards: readonly Guard[], content: Uint8Array, writes: readonly Write[]): Promise<void> {
    const reservation = await this.#options.guards.reserve(guards, this.#options.key, content, writes);
    if (!reservation.ok) throw new Failure('POLICY_DENIED', reservation.message);
    // Whether the content is repeated or new, the request holds only this one value.
    reservation.keep();
  }

  /** Settles only this try's additions. The earlier try settled the reservations in its record. */
  settle(performed: Performed): undefined {
    if (this.#isSettled) return;
    this.#isSettled = true;
    const { admission, approval } = this.#options;
    // Approvers can still reject the request until a try has run or may have run.
    if (performed === 'no') admission?.release();
    else approval?.keep();
  }
}
