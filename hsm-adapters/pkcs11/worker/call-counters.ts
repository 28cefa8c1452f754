/** Counts the worker's calls per key, and reads the token's own usage counters if it has them. */

import { AdapterError } from '../../adapter.ts';
import type { CounterQuery, TokenCounters, WorkerCounts } from '../../protocol/worker-frames.ts';
import type { AsyncCryptoki } from '../cryptoki/async-cryptoki.ts';
import type { ObjectHandle, SessionHandle } from '../cryptoki/cryptoki.ts';
import type { InSession } from '../objects/listing.ts';
import { findObjects } from '../objects/objects.ts';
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

  /** Also reads objects that are not bound, such as a version that awaits destruction: a PIN holder can still use it. */
  async readFromToken(
    cryptoki: AsyncCryptoki,
    inSession: InSession,
    attribute: number,
    { ckaIds, mayBeGone = [] }: CounterQuery,
  ): Promise<TokenCounters> {
    const counters: Record<string, number> = {};
    const absent: string[] = [];
    const read = (find: (session: SessionHandle) => Promise<ObjectHandle | undefined> | ObjectHandle) =>
      inSession(async (session) => {
        const handle = await find(session);
        return handle === undefined ? 'absent' : await cryptoki.attribute(session, handle, attribute);
      }).catch(() => undefined);
    for (const ckaId of ckaIds) {
      const location = mayBeGone.includes(ckaId) ? undefined : this.#objects.get(ckaId)?.location;
      const bound = location && (await read((session) => location.current(session)));
      const value = bound ?? (await read((session) => findKey(cryptoki, session, ckaId)));
      if (value === 'absent') absent.push(ckaId);
      // The value is a CK_ULONG. Its low six bytes cover any realistic count and fit a JavaScript number.
      else if (value?.length === 4 || value?.length === 8) {
        counters[ckaId] = value.readUIntLE(0, Math.min(6, value.length));
      }
    }
    return { counters, absent };
  }
}

/** Returns undefined if the token has no such key. Throws if it has several, whose counters would be confused. */
async function findKey(
  cryptoki: AsyncCryptoki,
  session: SessionHandle,
  ckaId: string,
): Promise<ObjectHandle | undefined> {
  const found = [
    ...(await findObjects(cryptoki, session, { ckaId, kind: 'private' })),
    ...(await findObjects(cryptoki, session, { ckaId, kind: 'secret' })),
  ];
  if (found.length > 1) {
    throw new AdapterError('KEY_UNUSABLE', `several keys with CKA_ID ${ckaId}`, { performed: 'no' });
  }
  // A lost login hides every key.
  if (found.length === 0) await cryptoki.requirePresent(session);
  return found[0];
}
