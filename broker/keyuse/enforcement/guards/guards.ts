/** What a signature must agree with of what was signed before: reserved for exactly its content before a token is asked. */

import type { Guard } from '../../../../policy/decision.ts';
import { Failure } from '../../../common/errors/failure.ts';
import type { GuardClaim } from '../../../state/tables/guard-rows.ts';
import type { Refusal, ReservationStore, Write } from '../../../state/tables/writes.ts';
import { guardName, hashOf, isKeepable } from './guard-entries.ts';

export type GuardReservation =
  | {
      readonly ok: true;
      /** What frees the values again, to be written once, and only when the operation provably did not run. */
      readonly returns: readonly Write[];
      /** The token answered, or may have: the values are used. */
      keep(): void;
    }
  | { readonly ok: false; readonly guard: Guard; readonly message: string };

const CONTENT_BYTES = 32;
const NOT_HIGHER = 'the number has to rise: this one or a higher one was signed before or may have been';
const MESSAGES: Readonly<Partial<Record<Refusal['why'], string>>> = {
  'not-higher': NOT_HIGHER,
  'other-content': 'this may be signed once, and was signed before or may have been',
  'too-many-values': 'no more values can be remembered for this key',
};

/**
 * A value is written by `reserve` and means: this may have been signed, with this content. `keep` has nothing to write,
 * and what a crash between the two leaves means the same: only `returns` take it away. The identical content may be tried
 * again with the same value, also while the first try is under way: the value is free when all of them have given it back.
 *
 * Two tokens, sessions, requests or brokers cannot come between: a reservation is one step of the store.
 */
export class Guards {
  readonly #state: Pick<ReservationStore, 'reserve'>;
  readonly #maxValues: number;
  /** By guard and key, the highest number that may have been signed with: the store needs none below it. */
  readonly #signed = new Map<string, bigint>();

  /** @param maxValues that one `unique` guard remembers for one key; 10,000,000 take about 1 GB. Then it refuses. */
  constructor(state: Pick<ReservationStore, 'reserve'>, maxValues = 10_000_000) {
    this.#state = state;
    this.#maxValues = maxValues;
  }

  /**
   * @param content SHA-256 of what is to be signed
   * @param writes what becomes durable together with the reservation
   * @throws Failure BUSY when the state cannot be written: what may be reserved then stays that
   */
  async reserve(
    guards: readonly Guard[],
    key: string,
    content: Uint8Array,
    writes: readonly Write[] = [],
  ): Promise<GuardReservation> {
    if (content.length !== CONTENT_BYTES) throw new TypeError('content is a SHA-256');
    const claims: GuardClaim[] = [];
    for (const guard of guards) {
      const claim = this.#claim(guard, key, content);
      if (typeof claim === 'string') return { ok: false, guard, message: claim };
      claims.push(claim);
    }
    let refusal: Refusal | undefined;
    try {
      refusal = await this.#state.reserve(claims, writes);
    } catch (cause) {
      throw cause instanceof Failure ? cause : new Failure('BUSY', 'guards cannot be recorded', { cause });
    }
    if (refusal !== undefined)
      return { ok: false, guard: guards[refusal.claim]!, message: MESSAGES[refusal.why] ?? refusal.why };
    return {
      ok: true,
      returns: claims.map((claim) => ({ kind: 'give-back', claim })),
      keep: () => {
        for (const claim of claims) this.#keep(claim);
      },
    };
  }

  /** Why there is none, in words. */
  #claim({ id, kind, value }: Guard, key: string, content: Uint8Array): GuardClaim | string {
    const guard = guardName(id);
    if (kind === 'monotonic') {
      if (!isKeepable(value)) return 'the number has to be a whole one of at most 64 bits';
      return { kind, guard, key, value, content, signed: this.#signed.get(`${guard} ${key}`) };
    }
    if (typeof value !== 'string') return 'the value has to be a text';
    return { kind, guard, key, hash: hashOf(value), content, maxValues: this.#maxValues };
  }

  #keep(claim: GuardClaim): void {
    if (claim.kind !== 'monotonic') return;
    const name = `${claim.guard} ${claim.key}`;
    const highest = this.#signed.get(name);
    if (highest === undefined || claim.value > highest) this.#signed.set(name, claim.value);
  }
}
