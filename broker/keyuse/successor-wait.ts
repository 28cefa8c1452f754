/** Holds back "ask again" while a key has no active version and is about to get one, so that a single retry succeeds. */

import type { Failure } from '../common/errors/failure.ts';
import type { KeyCatalog } from '../keys/key-catalog.ts';
import { needsSuccessor } from './key-fitness.ts';
import type { Use } from './use.ts';

/** A version that is made already becomes active much sooner. */
const ACTIVATION_MS = 2_000;
/** For one that a token still generates. A slower token costs further retries. */
const GENERATION_MS = 10_000;

export class SuccessorWait {
  readonly #catalog: Pick<KeyCatalog, 'find' | 'isNextAwaited'>;
  /** Names of keys, by the function that ends the wait. */
  readonly #waiting = new Map<() => void, string>();

  constructor(catalog: Pick<KeyCatalog, 'find' | 'follow' | 'isNextAwaited'>) {
    this.#catalog = catalog;
    catalog.follow(() => {
      for (const [end, key] of this.#waiting) if (catalog.find(key, 0) !== undefined) end();
    });
  }

  /** `failure`, once it is time to tell the caller: at once, unless it `needsSuccessor`. */
  whenDue(use: Use, failure: Failure): Failure | Promise<Failure> {
    const { key, call } = use;
    if (!needsSuccessor(use, failure) || call.aborted || this.#catalog.find(key, 0) !== undefined)
      return failure;
    return new Promise((resolve) => {
      const end = (): void => {
        this.#waiting.delete(end);
        call.removeEventListener('abort', end);
        clearTimeout(timer);
        cancelWait();
        resolve(failure);
      };
      const timer = setTimeout(end, this.#catalog.isNextAwaited(key) ? GENERATION_MS : ACTIVATION_MS);
      const cancelWait = call.atAnswerTime(end);
      this.#waiting.set(end, key);
      call.addEventListener('abort', end);
    });
  }
}
