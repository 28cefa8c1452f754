/** Counts the worker's calls per key, and reads the token's own usage counters if it has them. */

import type { CounterQuery, WorkerCounts } from '../../protocol/worker-frames.ts';
import type { AsyncCryptoki } from '../cryptoki/async-cryptoki.ts';
import type { InSession } from '../objects/listing.ts';
import type { KeyLocation } from '../sessions/connection.ts';

export interface CallCounter {
  /** The number of calls that returned CKR_OK since the last report. */
  calls: number;
}

/** Counters are keyed by CKA_ID, so they outlive the references to their objects. */
export class CallCounters {
  readonly #objects = new Map<string, CallCounter & { location: KeyLocation | undefined }>();

  of(ckaId: string, location: KeyLocation | undefined): CallCounter {
    const counter = this.#objects.get(ckaId) ?? { calls: 0, location };
    counter.location = location;
    this.#objects.set(ckaId, counter);
    return counter;
  }

  /** Returns the non-zero counts and resets all counters. */
  report(): WorkerCounts['calls'] {
    const calls: Record<string, number> = {};
    for (const [ckaId, counter] of this.#objects) {
      if (counter.calls > 0) calls[ckaId] = counter.calls;
      counter.calls = 0;
    }
    return calls;
  }

  /** Omits objects that were never bound, are gone or lack the attribute. The broker reports them as not observable. */
  async readFromToken(
    cryptoki: AsyncCryptoki,
    inSession: InSession,
    query: CounterQuery,
  ): Promise<WorkerCounts['counters']> {
    const counters: Record<string, number> = {};
    for (const ckaId of query.ckaIds) {
      const location = this.#objects.get(ckaId)?.location;
      if (location === undefined) continue;
      const value = await inSession(async (session) =>
        cryptoki.attribute(session, await location.current(session), query.attribute),
      ).catch(() => undefined);
      // The value is a CK_ULONG. Its low six bytes cover any realistic count and fit a JavaScript number.
      if (value?.length === 4 || value?.length === 8)
        counters[ckaId] = value.readUIntLE(0, Math.min(6, value.length));
    }
    return counters;
  }
}
