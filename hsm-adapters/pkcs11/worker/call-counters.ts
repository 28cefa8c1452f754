/** The worker's own count of the calls that used each key, and the token's usage counters where it keeps any. */

import type { CounterQuery, WorkerCounts } from '../../protocol/worker-frames.ts';
import { CkrError, type Cryptoki, type ObjectHandle, type SessionHandle } from '../cryptoki/cryptoki.ts';

export interface CallCounter {
  /** That the module answered with CKR_OK, since the last report. */
  calls: number;
}

/** By CKA_ID: a counter outlives the references to its object. */
export class CallCounters {
  readonly #objects = new Map<string, CallCounter & { handle: ObjectHandle }>();

  of(ckaId: string, handle: ObjectHandle): CallCounter {
    const counter = this.#objects.get(ckaId) ?? { calls: 0, handle };
    counter.handle = handle;
    this.#objects.set(ckaId, counter);
    return counter;
  }

  /** Sets them back to 0. */
  report(): WorkerCounts['calls'] {
    const calls: Record<string, number> = {};
    for (const [ckaId, counter] of this.#objects) {
      if (counter.calls > 0) calls[ckaId] = counter.calls;
      counter.calls = 0;
    }
    return calls;
  }

  /** An object that was never bound, is gone or shows no such attribute is left out: the broker calls it not observable. */
  readFromToken(cryptoki: Cryptoki, session: SessionHandle, query: CounterQuery): WorkerCounts['counters'] {
    const counters: Record<string, number> = {};
    for (const ckaId of query.ckaIds) {
      const handle = this.#objects.get(ckaId)?.handle;
      try {
        const value = handle && cryptoki.attribute(session, handle, query.attribute);
        // A CK_ULONG. Six bytes of it are more than any key is used, and fit a number.
        if (value?.length === 4 || value?.length === 8)
          counters[ckaId] = value.readUIntLE(0, Math.min(6, value.length));
      } catch (error) {
        if (!(error instanceof CkrError)) throw error;
      }
    }
    return counters;
  }
}
