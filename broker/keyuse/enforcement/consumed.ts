/** What a permitted use has taken from limits, guards and approvals, until it is known what came of it. */

import type { Allowance, Guard, Observation } from '../../../policy/decision.ts';
import type { ApprovalBefore, ApprovalUse } from '../../approvals/request/petition.ts';
import type { EntryValue } from '../../audit/entry/entry.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Performed } from '../../proto/reasons.ts';
import type { StateWriter, Write } from '../../state/tables/writes.ts';
import { type CostRecord, onlyIdentical, type RequestUse } from '../idempotency/request-use.ts';
import type { GuardReservation, Guards } from './guards/guards.ts';
import type { Admission } from './limits/memory-limits.ts';

export interface Consumed {
  /** The rule that decided: the first whose limits had room. */
  readonly rule: string;
  readonly allowance: Allowance | undefined;
  /** As the entry says it, so that it is counted again after a restart. */
  readonly charges: readonly EntryValue[];
  readonly guards: readonly EntryValue[];
  readonly approval: Pick<ApprovalUse, 'record' | 'objection'> | undefined;
  /** Rules on probation that would have refused, and what they lack. */
  readonly observed: readonly Observation[];
  /** For the same request, made again; undefined where nothing was taken. */
  readonly record: CostRecord | undefined;
  /**
   * Reserves the guards' values durably for exactly this content (its SHA-256, made only when it is needed), before the
   * token (by its serial) is asked. Undefined: there is nothing to wait for. Much can change while it waits: whoever has
   * waited looks at the use again, in the turn of the event loop in which the frame leaves.
   *
   * @throws Failure POLICY_DENIED; BUSY when the state is away
   */
  reserve(contentSha256: () => Uint8Array, token: string): Promise<void> | undefined;
  /** Once: `no` gives everything back, anything else uses it up. Never rejects: what cannot be given back stays used. */
  settle(performed: Performed): Promise<void> | undefined;
}

const NO_VALUES: readonly EntryValue[] = Object.freeze([]);
const NOTHING_OBSERVED: readonly Observation[] = Object.freeze([]);

/** Of a rule that costs nothing. */
export class NothingConsumed implements Consumed {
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
    // Nothing is guarded.
  }

  settle(): undefined {
    // Nothing was taken.
  }
}

interface ConsumedOptions {
  readonly allowance: Allowance;
  readonly record: CostRecord;
  readonly admission: (Admission & { readonly ok: true }) | undefined;
  readonly approval?: ApprovalUse | undefined;
  readonly guards: Guards;
  readonly writer: StateWriter;
  readonly key: string;
  readonly request: RequestUse | undefined;
  readonly onError: (message: string, cause: unknown) => void;
  /** Something was asked of a store, which gave no answer: it may be taken. */
  readonly isUnanswered?: boolean;
}

/** What this use has taken. */
export class ConsumedNow implements Consumed {
  observed = NOTHING_OBSERVED;
  readonly #options: ConsumedOptions;
  #reservation: (GuardReservation & { readonly ok: true }) | undefined;
  #content: Buffer | undefined;
  #isUnanswered: boolean;
  #isSettled = false;

  constructor(options: ConsumedOptions) {
    this.#options = options;
    this.#isUnanswered = options.isUnanswered ?? false;
  }

  get rule(): string {
    return this.allowance.rule;
  }

  get allowance(): Allowance {
    return this.#options.allowance;
  }

  get record(): CostRecord {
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
    // A second attempt holds what the first one reserved, for the identical bytes alone.
    if (this.#content !== undefined && !this.#content.equals(content)) throw onlyIdentical();
    const guards = this.#content === undefined ? this.allowance.guards : [];
    // A value that is used is told with all that was taken, also where nothing else of that outlives the broker.
    if (guards.length > 0) request?.take(this.record);
    const writes = request?.leave(content, token) ?? [];
    return guards.length + writes.length === 0 ? undefined : this.#reserve(guards, content, writes);
  }

  async #reserve(guards: readonly Guard[], content: Uint8Array, writes: readonly Write[]): Promise<void> {
    this.#isUnanswered = true;
    const reservation = await this.#options.guards.reserve(guards, this.#options.key, content, writes);
    this.#isUnanswered = false;
    if (!reservation.ok) throw new Failure('POLICY_DENIED', reservation.message);
    if (guards.length === 0) return;
    this.#reservation = reservation;
    this.#content = Buffer.from(content);
  }

  async settle(performed: Performed): Promise<void> {
    if (this.#isSettled) return;
    this.#isSettled = true;
    const { approval, admission, request, writer, onError } = this.#options;
    if (performed === 'no') admission?.giveBack();
    // What may be taken for a request with an id stays taken: made again, it finds that in the state and goes on with it.
    if (performed !== 'no' || (this.#isUnanswered && request !== undefined)) {
      this.#reservation?.keep();
      approval?.keep();
      return;
    }
    // One list: a broker that dies meanwhile leaves no number used by a request that nobody can make again.
    const writes = [
      ...(request?.forget() ?? []),
      ...(admission?.returns ?? []),
      ...(this.#reservation?.returns ?? []),
    ];
    const write = async (uses: readonly Write[]): Promise<void> => {
      try {
        if (writes.length + uses.length > 0) await writer.write([...writes, ...uses]);
      } catch (cause) {
        onError('what a use took could not be given back and stays used', cause);
        if (approval !== undefined) throw cause;
      }
    };
    await (approval === undefined ? write([]) : approval.giveBack(write));
  }
}

interface ConsumedBeforeOptions extends Pick<ConsumedOptions, 'allowance' | 'admission' | 'guards' | 'key'> {
  readonly approval: ApprovalBefore | undefined;
  readonly request: RequestUse;
}

/**
 * What an earlier try of the same request has taken: taken once, whatever becomes of this one. Guards are reserved again
 * for the identical content, or now, where the broker ended before they were.
 */
export class ConsumedBefore implements Consumed {
  readonly allowance: Allowance;
  readonly charges: readonly EntryValue[];
  readonly guards: readonly EntryValue[];
  readonly approval: Pick<ApprovalUse, 'record' | 'objection'> | undefined;
  readonly record: CostRecord | undefined;
  observed = NOTHING_OBSERVED;
  readonly #options: ConsumedBeforeOptions;
  #isSettled = false;

  constructor(options: ConsumedBeforeOptions) {
    const { record, leafIndex } = options.request.earlier ?? {};
    this.#options = options;
    this.allowance = options.allowance;
    // They are counted where they were told first.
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
    const writes = this.#options.request.leave(content, token);
    const { guards } = this.allowance;
    return guards.length + writes.length === 0 ? undefined : this.#reserve(guards, content, writes);
  }

  async #reserve(guards: readonly Guard[], content: Uint8Array, writes: readonly Write[]): Promise<void> {
    const reservation = await this.#options.guards.reserve(guards, this.#options.key, content, writes);
    if (!reservation.ok) throw new Failure('POLICY_DENIED', reservation.message);
    // The identical content again, or for the first time: neither takes another value.
    reservation.keep();
  }

  /** What the record tells of was settled by the try that took it. */
  settle(performed: Performed): undefined {
    if (this.#isSettled) return;
    this.#isSettled = true;
    const { admission, approval } = this.#options;
    // People can reject it until a try has run, or may have.
    if (performed === 'no') admission?.giveBack();
    else approval?.keep();
  }
}
