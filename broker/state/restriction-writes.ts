/** Persists restrictive changes with retries, and serialises writes that concern the same subject. */

import { SerialWork } from '../base/serial-work.ts';
import { describeWriteFailure } from '../common/errors/disk-full.ts';
import { Failure } from '../common/errors/failure.ts';

interface Restriction {
  /** Writes with the same key are stored in order, and a later one replaces the retry of an earlier one. */
  readonly about: string;
  /** Describes the change in the error message: `token a is drained`. */
  readonly outcome: string;
  readonly apply: () => void;
  /** Must be idempotent. */
  readonly write: () => Promise<unknown>;
}

/** For a restriction that is in effect but not stored. Recovery finds its audit entry by `durable: no`. */
export function notDurable(outcome: string, cause: unknown): Failure {
  return new Failure(
    'AUDIT_UNAVAILABLE',
    `${outcome}, but ${describeWriteFailure(cause)}: the change is in effect, and the write is retried; until it succeeds, only the audit log keeps the change over a restart`,
    { because: 'state-unwritable', performed: 'yes', metadata: { durable: 'no' }, cause },
  );
}

/**
 * A restriction applies in memory even if the store is unavailable, and its write is retried until it succeeds. Writes
 * with the same key are stored one at a time, in order, so the last change wins however slow the store is.
 */
export class RestrictionWrites {
  /** Unconfirmed writes, by key. */
  readonly #unconfirmed = new Map<string, () => Promise<unknown>>();
  readonly #work = new SerialWork();

  /** Stores a restriction durably. If `write` throws, the next `settle` retries it, unless `allow` succeeds first. */
  forbid(about: string, write: () => Promise<unknown>): Promise<void> {
    this.#unconfirmed.set(about, write);
    return this.inTurn(about, async () => {
      await write();
      this.#confirm(about, write);
    });
  }

  /**
   * Every restrictive change by an operator uses this: `apply` activates it in memory, then `write` stores it.
   * @throws Failure `notDurable` if the write fails. The change stays in effect, and `settle` retries the write
   */
  async restrict({ about, outcome, apply, write }: Restriction): Promise<void> {
    apply();
    try {
      await this.forbid(about, write);
    } catch (cause) {
      throw notDurable(outcome, cause);
    }
  }

  /** Schedules a restriction that the store may have lost for the next `settle`. */
  scheduleRetry(about: string, write: () => Promise<unknown>): void {
    this.#unconfirmed.set(about, write);
  }

  /** Stores the removal of a restriction. On success, cancels the pending retry of that restriction. */
  allow<T>(about: string, write: () => Promise<T>): Promise<T> {
    const before = this.#unconfirmed.get(about);
    return this.inTurn(about, async () => {
      const result = await write();
      this.#confirm(about, before);
      return result;
    });
  }

  inTurn<T>(about: string, write: () => Promise<T>): Promise<T> {
    return this.#work.inTurn(about, write);
  }

  get isSettled(): boolean {
    return this.#unconfirmed.size === 0 && this.#work.isDone;
  }

  /** Waits for running writes, then retries the unconfirmed ones. @throws the first error */
  async settle(): Promise<void> {
    await this.#work.settled();
    const errors: unknown[] = [];
    // One write that keeps failing must not hold back the others.
    for (const [about, write] of [...this.#unconfirmed]) {
      await this.inTurn(about, async () => {
        if (this.#unconfirmed.get(about) !== write) return;
        await write();
        this.#confirm(about, write);
      }).catch((error: unknown) => errors.push(error));
    }
    if (errors.length > 0) throw errors[0];
  }

  /** Marks `write` as confirmed, unless a newer write has replaced it. */
  #confirm(about: string, write: (() => Promise<unknown>) | undefined): void {
    if (this.#unconfirmed.get(about) === write) this.#unconfirmed.delete(about);
  }
}
