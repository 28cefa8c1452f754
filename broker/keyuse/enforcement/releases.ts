/** Writes the releases of reservations, and keeps those that a cluster's database cannot take at the moment. */

import { Failure } from '../../common/errors/failure.ts';
import { isUnacknowledged } from '../../state/sqlite/port.ts';
import type { StateWriter, Write } from '../../state/tables/writes.ts';
import type { RetryState } from '../idempotency/retry-state.ts';

type OnError = (message: string, cause: unknown) => void;

interface Release {
  readonly writes: readonly Write[];
  /** False once the request has changed its row again, which these writes would undo. */
  readonly isCurrent: () => boolean;
}

/**
 * A release that is applied twice frees another request's claim, so only one that was certainly not applied is sent
 * again. Nothing can be reserved during an outage, so at most the requests that were running at its start wait here.
 * They wait only in memory.
 */
export class Releases {
  readonly #writer: StateWriter;
  readonly #onError: OnError;
  #waiting: Release[] = [];

  constructor(writer: StateWriter, onError: OnError = () => undefined) {
    this.#writer = writer;
    this.#onError = onError;
  }

  /** Resolves once the writes are durable, or wait for the database. @throws if the reservation stays used */
  async write(writes: readonly Write[], request?: RetryState): Promise<void> {
    if (writes.length === 0) return;
    const revision = request?.revision;
    await this.#send({ writes, isCurrent: () => request?.revision === revision });
  }

  /** Sends the waiting releases again. Call it every second. Never rejects. */
  async resend(): Promise<void> {
    await Promise.allSettled(this.#waiting.splice(0).map((release) => this.#send(release)));
  }

  async #send(release: Release): Promise<void> {
    try {
      if (!release.isCurrent()) throw new Error('the request has reserved again since');
      await this.#writer.write(release.writes);
    } catch (error) {
      if (error instanceof Failure && error.reason === 'STATE_UNAVAILABLE' && !isUnacknowledged(error)) {
        this.#waiting.push(release);
        return;
      }
      this.#onError('a reservation could not be released and stays used', error);
      throw error;
    }
  }
}
