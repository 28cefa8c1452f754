/** Holds a workload's reservation while tokens work for it. This keeps invariant 2 of `use-key.ts`. */

import { isRsaEncryption } from '../../../hsm-adapters/algorithms.ts';
import type { Decision } from '../../../policy/decision.ts';
import type { Attempt, DigestedContent } from '../../audit/entry/entry.ts';
import { asFailure, Failure } from '../../common/errors/failure.ts';
import { EmptyReservation, type UseReservation } from '../enforcement/reservation.ts';
import type { Call } from '../idempotency/call.ts';
import { type Permitted, Refused, type Reserved, type ReservedUse, type TokenWork } from '../use.ts';
import { performedOf, versionsOfAttempts } from '../use-entry.ts';
import { attemptOnTokens } from './attempt.ts';
import { failed } from './conclude.ts';
import type { StepParts } from './parts.ts';
import { markTypedKey } from './raw-signing.ts';
import { checkSinks, recheck } from './recheck.ts';
import { reserve } from './reserve.ts';
import { type AttemptedUse, PolicyChanged } from './token-attempt.ts';

type Work = Pick<TokenWork<unknown>, 'input' | 'shown' | 'recorded' | 'rejection'>;

/** Returns synchronously if there is nothing to reserve. @throws Refused; Failure, audited */
export function reserveUse(parts: StepParts, use: Permitted, work: Work): WorkloadUse | Promise<WorkloadUse> {
  const permitted = work.recorded === undefined ? use : { ...use, ...work.recorded };
  if (work.rejection !== undefined) return rejectUnreserved(parts, permitted, work.rejection);
  const { request } = permitted.call;
  if (request !== undefined) request.version = permitted.version?.version;
  const reservation = reserve(parts, permitted, work.shown);
  if (!(reservation instanceof Promise)) {
    return new WorkloadUse(parts, permitted, reservation, work).withKeyMarked();
  }
  return reservation.then((taken) => new WorkloadUse(parts, permitted, taken, work).withKeyMarked());
}

/** Audits a permitted use as a failure, not as a denial, and reserves nothing for it. @throws Failure */
async function rejectUnreserved(parts: StepParts, permitted: Permitted, failure: Failure): Promise<never> {
  const reservation = new EmptyReservation(permitted.decision.rule, undefined);
  throw await failed(parts, { permitted, reservation, attempts: [], input: undefined }, failure);
}

export class WorkloadUse implements AttemptedUse, ReservedUse {
  permitted: Permitted;
  reservation: UseReservation;
  attempts: readonly Attempt[];
  input: DigestedContent | undefined;
  readonly subject: string;
  readonly #parts: StepParts;
  readonly #shown: Work['shown'];

  constructor(parts: StepParts, permitted: Permitted, reservation: UseReservation, { input, shown }: Work) {
    this.permitted = permitted;
    this.reservation = reservation;
    // On a retry, the entry first lists the earlier attempts that have not been audited yet.
    this.attempts = permitted.call.request?.earlier?.attempts ?? [];
    this.input = input;
    this.subject = permitted.caller.identity.spiffeId.id;
    this.#parts = parts;
    this.#shown = shown;
  }

  /** If only this member remembers what an earlier try has paid, another member would charge the retry again. */
  get mayBeReferred(): boolean {
    const { request } = this.permitted.call;
    if (request?.earlier?.isCounted !== true) return true;
    return this.reservation.allowance === undefined || request.storedDigest !== undefined;
  }

  nextCall(): Call {
    return this.permitted.call;
  }

  eligibleTokens(only: Permitted['only']): Permitted['only'] {
    const { reservation, permitted } = this;
    return this.#parts.regions.within(permitted.version, only, reservation.allowance ?? reservation);
  }

  recheck(hasUsedKey: boolean): void {
    const { permitted, reservation } = this;
    const change = recheck(this.#parts, permitted, reservation, hasUsedKey ? 'used' : 'before');
    if (change instanceof Failure) throw change;
    // After the key has been used, the rest is already paid for: checking the result, the second half of a
    // re-encryption, or another version's MAC. It is enough that the new policy allows it, and nothing is reserved again.
    if (hasUsedKey || permitted.opened !== undefined || permitted.triedBefore !== undefined) {
      // Under a new policy, `recheck` leaves the approval to the next reservation.
      const rejection = change && reservation.approval?.rejectionReason();
      if (rejection !== undefined) throw rejection;
      return;
    }
    if (change !== undefined) throw new PolicyChanged(this.#reserveAgain.bind(this, change));
    const lagging = checkSinks(this.#parts);
    if (lagging !== undefined) throw lagging;
  }

  /** Approvers, a guard or a guess limit have allowed one use, and each RSA decryption may be a query to an oracle. */
  allowsExtraSend(): boolean {
    const { permitted, reservation } = this;
    if (reservation.approval !== undefined) return false;
    if ((reservation.allowance?.guards.length ?? 0) > 0) return false;
    if ((permitted.guesses?.length ?? 0) > 0) return false;
    if (this.#parts.policy().guessLimitOf(permitted.key) !== undefined) return false;
    return permitted.version?.algorithms.some(isRsaEncryption) !== true;
  }

  failed(failure: Failure): Promise<Failure> {
    return failed(this.#parts, this, failure);
  }

  /** Returns synchronously unless this is the key's first typed signature. @throws Failure, audited */
  withKeyMarked(): WorkloadUse | Promise<WorkloadUse> {
    const marking = markTypedKey(this.#parts, this.permitted);
    if (marking === undefined) return this;
    return marking.then(
      () => this,
      async (error: unknown) => {
        throw await this.failed(asFailure(error));
      },
    );
  }

  /** Continues a verification with another key version. */
  turnToVersion({ permitted, reservation }: Reserved): void {
    this.permitted = { ...permitted, triedBefore: versionsOfAttempts(this.permitted, this.attempts) };
    this.reservation = reservation;
  }

  /** @throws Failure, audited */
  async performSecondHalf<T>(plan: NonNullable<TokenWork<T>['secondHalf']>, value: T): Promise<T> {
    try {
      const { permitted, work } = plan(value);
      this.permitted = { ...permitted, decision: this.permitted.decision };
      return await attemptOnTokens(this.#parts, this, work);
    } catch (error) {
      throw error instanceof Refused ? await this.failed(error.failure) : error;
    }
  }

  /** Releases the reservation and reserves under the new policy, which the audit entry must also cite. */
  async #reserveAgain(decision: Decision): Promise<Failure | undefined> {
    await this.reservation.settle(performedOf(this.attempts));
    const permitted = { ...this.permitted, decision };
    try {
      this.reservation = await reserve(this.#parts, permitted, this.#shown);
      this.permitted = permitted;
      return undefined;
    } catch (error) {
      if (!(error instanceof Refused) || this.attempts.length === 0) throw error;
      // An attempt under the old policy may have used the key, so audit a failed use and not a plain refusal.
      return error.failure;
    }
  }
}
