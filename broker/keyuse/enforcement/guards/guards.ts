/** Enforces guards against signing history, by reserving each value for specific content before the token call. */

import type { Guard } from '../../../../policy/decision.ts';
import { Failure } from '../../../common/errors/failure.ts';
import { isUnacknowledged } from '../../../state/sqlite/port.ts';
import type { GuardClaim } from '../../../state/tables/guard-rows.ts';
import type { Refusal, ReservationStore, Write } from '../../../state/tables/writes.ts';
import { guardName, hashGuardValue, isInt64 } from './guard-entries.ts';

export type GuardReservation =
  | {
      readonly ok: true;
      /** The writes that release the values. Commit them at most once, if the operation provably did not run. */
      readonly returns: readonly Write[];
      /** Marks the values as used. Call it if the operation ran or may have run. */
      keep(): void;
    }
  | { readonly ok: false; readonly guard: Guard; readonly message: string };

const CONTENT_BYTES = 32;
const NOT_HIGHER = 'the number must increase: this one or a higher one has been, or may have been, signed';
const MESSAGES: Readonly<Partial<Record<Refusal['why'], string>>> = {
  'not-higher': NOT_HIGHER,
  'other-content': 'this value may be signed once, and has been, or may have been, signed already',
  'too-many-values': 'the guard cannot store any more values for this key',
};

/**
 * A value written by `reserve` means "may have been signed with this content". So `keep` has nothing to write, a crash
 * before it is safe, and only `returns` can release the value. Identical content may reuse the value, even
 * concurrently. The value becomes free only when every request that holds it has released it.
 *
 * A reservation is one atomic store operation, so tokens, sessions, requests and brokers cannot race.
 */
export class Guards {
  readonly #state: Pick<ReservationStore, 'reserve'>;
  readonly #maxValues: number;
  readonly #formerIds: (id: string) => readonly string[];
  /** The highest number that may have been signed, by guard and key. The store can discard lower ones. */
  readonly #signed = new Map<string, bigint>();

  /**
   * @param maxValues a `unique` guard refuses new values once it has this many for a key. 10,000,000 take about 1 GB.
   * @param formerIds returns the other histories of a guard, in which its values are reserved too
   */
  constructor(
    state: Pick<ReservationStore, 'reserve'>,
    maxValues = 10_000_000,
    formerIds: (id: string) => readonly string[] = () => [],
  ) {
    this.#formerIds = formerIds;
    this.#state = state;
    this.#maxValues = maxValues;
  }

  /**
   * Atomically reserves all values for `content`, the SHA-256 of the content to sign, and commits `writes`.
   * @throws Failure BUSY if the state cannot be written. Values that may have been reserved stay reserved.
   */
  async reserve(
    guards: readonly Guard[],
    key: string,
    content: Uint8Array,
    writes: readonly Write[] = [],
  ): Promise<GuardReservation> {
    if (content.length !== CONTENT_BYTES) throw new TypeError('content must be a SHA-256');
    const claims: GuardClaim[] = [];
    const histories = guards.flatMap((guard) =>
      [guard.id, ...this.#formerIds(guard.id)].map((id) => ({ id, guard })),
    );
    for (const { id, guard } of histories) {
      const claim = this.#claim({ ...guard, id }, key, content);
      if (typeof claim === 'string') return { ok: false, guard, message: claim };
      claims.push(claim);
    }
    let refusal: Refusal | undefined;
    try {
      refusal = await this.#state.reserve(claims, writes);
    } catch (cause) {
      if (cause instanceof Failure) throw cause;
      throw new Failure('BUSY', 'guards cannot be recorded', {
        cause,
        isUnacknowledged: isUnacknowledged(cause),
      });
    }
    if (refusal !== undefined) {
      const guard = histories[refusal.claim]?.guard;
      if (guard === undefined) throw new RangeError('the store refused a claim that was not made');
      return { ok: false, guard, message: MESSAGES[refusal.why] ?? refusal.why };
    }
    return {
      ok: true,
      returns: claims.map((claim) => ({ kind: 'give-back', claim })),
      keep: () => {
        for (const claim of claims) this.#keep(claim);
      },
    };
  }

  /** Returns the claim, or an error message if the guard's value is invalid. */
  #claim({ id, kind, value }: Guard, key: string, content: Uint8Array): GuardClaim | string {
    const guard = guardName(id);
    if (kind === 'monotonic') {
      if (!isInt64(value)) return 'the number must be an integer of at most 64 bits';
      return { kind, guard, key, value, content, signed: this.#signed.get(`${guard} ${key}`) };
    }
    if (typeof value !== 'string') return 'the value must be a string';
    return { kind, guard, key, hash: hashGuardValue(value), content, maxValues: this.#maxValues };
  }

  #keep(claim: GuardClaim): void {
    if (claim.kind !== 'monotonic') return;
    const name = `${claim.guard} ${claim.key}`;
    const highest = this.#signed.get(name);
    if (highest === undefined || claim.value > highest) this.#signed.set(name, claim.value);
  }
}
