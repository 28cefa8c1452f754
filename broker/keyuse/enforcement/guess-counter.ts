/** Enforces `maxDecryptions` with one lifetime budget for each ciphertext. See docs/guides/passcode-recovery.md. */

import type { GuessLimit } from '../../../policy/decision.ts';
import { guessCountId } from '../../../policy/load/counts.ts';
import type { EntryDraft } from '../../audit/entry/entry.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { BudgetStore } from '../../state/tables/budget-rows.ts';
import { ANY_SUBJECTS, type BudgetClaim } from '../../state/tables/budget-rows.ts';
import type { ReservationStore } from '../../state/tables/writes.ts';
import type { CarriedCounts } from './rate-limits/carried-counts.ts';
import type { LoggedCharge } from './rate-limits/charges.ts';
import { asBusy } from './rate-limits/memory-limits.ts';

/** The number of counters that one key can have in one epoch. */
const MAX_RECORDS = 10_000_000;
const RECENTLY_EXHAUSTED = 1024;

export interface GuessStores {
  /** Stores guesses, guard values, and the writes that accompany a reservation or a release. */
  readonly state: ReservationStore;
  readonly budgets: Pick<BudgetStore, 'used'>;
  readonly carried?: Pick<CarriedCounts, 'formerIds' | 'withCarried'> | undefined;
  /** Called when a reservation cannot be released, and so stays used. */
  readonly onError?: ((message: string, cause: unknown) => void) | undefined;
}

export interface Guess {
  readonly counter: string;
  readonly max: number;
  readonly attemptsLeft: number;
  /** Call it at most once, and only if no token saw the guess. Never rejects. */
  release(): Promise<void>;
}

/**
 * Names the budget that tallies each key's counters, so that no request has to count rows. Every guess claims it, so
 * exhausting it locks all keys of the entry, including those that a restored state does not know.
 */
export function recordTallyOf(limit: GuessLimit): string {
  return tallyOf(guessCountId(limit));
}

function tallyOf(countId: string): string {
  return `maxDecryptions of ${countId}`;
}

/** The name has no rule or entry id, so renaming those keeps the count. */
export function guessCounterOf(key: string, epoch: number): string {
  return `/decryptions/${epoch}/${key}`;
}

export class GuessCounter {
  /** Locks the key's records if their counters were lost, or throws if that is not known yet. */
  beforeGuess: ((key: string) => Promise<void>) | undefined;
  readonly #stores: GuessStores;
  /** Concurrent guesses at one record can all see that no attempt is left. */
  readonly #recentlyExhausted = new Set<string>();
  #exhausted = 0;

  constructor(stores: GuessStores) {
    this.#stores = stores;
  }

  /** Counts the records whose last attempt failed at this broker, since its start. */
  get exhausted(): number {
    return this.#exhausted;
  }

  /** Call it if a request that was charged for the guess returns no plaintext. */
  recordFailure({ counter, attemptsLeft }: Guess, digest: string): void {
    const recent = this.#recentlyExhausted;
    const id = `${counter} ${digest}`;
    if (attemptsLeft > 0 || recent.has(id)) return;
    if (recent.size === RECENTLY_EXHAUSTED) recent.clear();
    recent.add(id);
    this.#exhausted++;
  }

  /** Durably charges one attempt. `digest` is the ciphertext's SHA-256, as in the audit entry. @throws Failure */
  take(key: string, limit: GuessLimit, digest: string): Promise<Guess> {
    return this.#take(key, limit, digest).catch((cause: unknown) => {
      throw asBusy('decryption attempts cannot be counted', cause);
    });
  }

  async #take(key: string, limit: GuessLimit, digest: string): Promise<Guess> {
    const { state, budgets, onError } = this.#stores;
    await this.beforeGuess?.(key);
    const counter = guessCounterOf(key, limit.epoch);
    const tally = recordTallyOf(limit);
    const used = async (): Promise<number> => (await budgets.used(counter, digest)) ?? 0;
    const isNew = (await used()) === 0;
    const claims = [claimOf(tally, key, Number(isNew), MAX_RECORDS), claimOf(counter, digest, 1, limit.max)];
    // A lock on the entry's earlier name holds too.
    const former = this.#stores.carried?.formerIds(guessCountId(limit)) ?? [];
    claims.push(...former.map((id) => claimOf(tallyOf(id), key, 0, MAX_RECORDS)));
    // Check the local replica first, so that refused guesses write nothing to a cluster's journal.
    const refusal = (await state.refusal(claims)) ?? (await state.reserve(claims, []));
    const attemptsLeft = Math.max(0, limit.max - (await used()));
    if (refusal === undefined) {
      const release = (): Promise<void> =>
        state
          .write(claims.map((claim) => ({ kind: 'give-back', claim })))
          .catch((cause: unknown) =>
            onError?.('a decryption attempt could not be released and stays used', cause),
          );
      return { counter, max: limit.max, attemptsLeft, release };
    }
    if (attemptsLeft === 0)
      throw new Failure('RATE_LIMITED', 'this ciphertext has no decryption attempts left', {
        metadata: { attempts_left: '0' },
      });
    if ((await state.refusal(claims)) === undefined)
      throw new Failure('BUSY', 'another request has just released its attempt');
    const remedy = 'an operator must raise `decryptionEpoch` in the policy';
    if (isNew && (await budgets.used(tally, key)) === MAX_RECORDS) {
      throw new Failure('KEY_UNUSABLE', `the key counts attempts for too many ciphertexts: ${remedy}`, {
        because: 'records-locked',
      });
    }
    throw new Failure(
      'RATE_LIMITED',
      `the key's ciphertexts are locked, because their counters were lost: ${remedy}`,
      { because: 'records-locked' },
    );
  }
}

function claimOf(counter: string, subject: string, amount: number, max: number): BudgetClaim {
  return { kind: 'budget', counter, subject, amount, max, maxSubjects: ANY_SUBJECTS };
}

/** Reads `inputs.guesses`, which names the counter once for each attempt. @throws TypeError if it is malformed */
export function loggedGuesses({ inputs, input }: Pick<EntryDraft, 'inputs' | 'input'>): LoggedCharge[] {
  const counters = inputs?.['guesses'];
  if (counters === undefined) return [];
  const subject = input?.sha256;
  if (!Array.isArray(counters) || subject === undefined)
    throw new TypeError("guesses must be a list, in an entry with the ciphertext's digest");
  return counters.map((counter) => ({ counter: String(counter), subject, amount: 1, perMs: undefined }));
}

/** Adds the number of attempts left to the error of a request that was charged for `last`. */
export function withAttemptsLeft(error: unknown, last: Guess | undefined): unknown {
  if (last === undefined || !(error instanceof Failure) || 'attempts_left' in error.metadata) return error;
  return new Failure(error.reason, `${error.message} (attempts left: ${last.attemptsLeft})`, {
    performed: error.performed,
    metadata: { ...error.metadata, attempts_left: String(last.attemptsLeft) },
    cause: error,
  });
}
