/** Counts the worker's calls per key, and reads the token's own usage counters if it has them. */

import type { CounterQuery, WorkerCounts } from '../../protocol/worker-frames.ts';
import { CkrError, type Cryptoki, type ObjectHandle, type SessionHandle } from '../cryptoki/cryptoki.ts';

export interface CallCounter {
  /** The number of calls that returned CKR_OK since the last report. */
  calls: number;
}

/** Counters are keyed by CKA_ID, so they outlive the references to their objects. */
export class CallCounters {
  readonly #objects = new Map<string, CallCounter & { handle: ObjectHandle }>();

  of(ckaId: string, handle: ObjectHandle): CallCounter {
    const counter = this.#objects.get(ckaId) ?? { calls: 0, handle };
    counter.handle = handle;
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
  readFromToken(cryptoki: Cryptoki, session: SessionHandle, query: CounterQuery): WorkerCounts['counters'] {
    const counters: Record<string, number> = {};
    for (const ckaId of query.ckaIds) {
      const handle = this.#objects.get(ckaId)?.handle;
      try {
        const value = handle && cryptoki.attribute(session, handle, query.attribute);
        // The value is a CK_ULONG. Its low six bytes cover any realistic count and fit a JavaScript number.
        if (value?.length === 4 || value?.length === 8)
          counters[ckaId] = value.readUIntLE(0, Math.min(6, value.length));
      } catch (error) {
        if (!(error instanceof CkrError)) throw error;
      }
    }
    return counters;
  }
}
