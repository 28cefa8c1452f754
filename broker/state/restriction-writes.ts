/** Writes of what forbids something, and the order in which they and other work about the same are done. */

import { whyNotStored } from '../common/errors/disk-full.ts';
import { Failure } from '../common/errors/failure.ts';

/** Work about the same thing is done one after the other, in the order in which it was asked for. */
export class SerialWork {
  /** The last that was asked for about each; never rejects. */
  readonly #last = new Map<string, Promise<void>>();

  /** After everything that was asked for about it before. */
  inTurn<T>(about: string, work: () => Promise<T>): Promise<T> {
    const before = this.#last.get(about);
    const result = before === undefined ? work() : before.then(work);
    const end = result.then(
      () => undefined,
      () => undefined,
    );
    this.#last.set(about, end);
    void end.then(() => {
      if (this.#last.get(about) === end) this.#last.delete(about);
    });
    return result;
  }

  get isDone(): boolean {
    return this.#last.size === 0;
  }

  /** Resolves when what was asked for so far is done. */
  async settled(): Promise<void> {
    await Promise.all(this.#last.values());
  }
}

interface Restriction {
  /** Writes with the same value are stored in order, and a later one replaces the retry of an earlier one. */
  readonly about: string;
  /** For the error message: `token a is drained`. */
  readonly outcome: string;
  readonly apply: () => void;
  /** Must be idempotent. */
  readonly write: () => Promise<unknown>;
}

/** The answer to a restrictive change that is in effect but not stored. Recovery finds its audit entry by `durable: no`. */
export function notDurable(outcome: string, cause: unknown): Failure {
  return new Failure(
    'AUDIT_UNAVAILABLE',
    `${outcome}, but ${whyNotStored(cause)}: the change is in effect, and the write is retried; until it succeeds, only the audit log keeps the change over a restart`,
    { performed: 'yes', metadata: { durable: 'no' }, cause },
  );
}

/**
 * Writes of what forbids something. It holds in memory whether or not the store can be reached; what the store may lack is
 * written again until it has it.
 *
 * Writes about the same reach the store one after the other, in the order in which they were asked for: what was said last
 * is what the store ends with, however late it answers.
 */
export class RestrictionWrites {
  /** What the store may lack, by what it is about. */
  readonly #missing = new Map<string, () => Promise<unknown>>();
  readonly #work = new SerialWork();

  /**
   * Durable when it resolves.
   *
   * @throws what `write` throws: the next `settle` tries again, unless it is allowed before
   */
  forbid(about: string, write: () => Promise<unknown>): Promise<void> {
    this.#missing.set(about, write);
    return this.inTurn(about, async () => {
      await write();
      this.#found(about, write);
    });
  }

  /**
   * The path of every restrictive change that an operator asks for: `apply` makes it effective in memory, then `write` stores it.
   *
   * @throws Failure `notDurable` when the write fails. The change stays in effect, and `settle` retries the write
   */
  async restrict({ about, outcome, apply, write }: Restriction): Promise<void> {
    apply();
    try {
      await this.forbid(about, write);
    } catch (cause) {
      throw notDurable(outcome, cause);
    }
  }

  /** The store may have lost it: the next `settle` writes it. */
  forbidAgain(about: string, write: () => Promise<unknown>): void {
    this.#missing.set(about, write);
  }

  /** It is allowed again: once the store has that, what was not written before is not to be. */
  allow<T>(about: string, write: () => Promise<T>): Promise<T> {
    const before = this.#missing.get(about);
    return this.inTurn(about, async () => {
      const result = await write();
      this.#found(about, before);
      return result;
    });
  }

  /** After everything that was asked for about it before. */
  inTurn<T>(about: string, write: () => Promise<T>): Promise<T> {
    return this.#work.inTurn(about, write);
  }

  /** Whether the store has, and has answered, all that was asked for. */
  get isSettled(): boolean {
    return this.#missing.size === 0 && this.#work.isDone;
  }

  /** Waits for what is under way and writes what the store may lack. @throws when it cannot be written */
  async settle(): Promise<void> {
    await this.#work.settled();
    const errors: unknown[] = [];
    // One write that keeps failing must not hold back the others.
    for (const [about, write] of [...this.#missing]) {
      await this.inTurn(about, async () => {
        if (this.#missing.get(about) !== write) return;
        await write();
        this.#found(about, write);
      }).catch((error: unknown) => errors.push(error));
    }
    if (errors.length > 0) throw errors[0];
  }

  /** The store has it, unless something else was said meanwhile. */
  #found(about: string, write: (() => Promise<unknown>) | undefined): void {
    if (this.#missing.get(about) === write) this.#missing.delete(about);
  }
}
