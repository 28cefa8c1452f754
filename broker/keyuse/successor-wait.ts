/** Delays a retryable error while a key is about to get a new active version, so that a single retry succeeds. */

import type { Failure } from '../common/errors/failure.ts';
import type { KeyCatalog } from '../keys/key-catalog.ts';
import { needsSuccessor } from './key-checks.ts';
import type { Use } from './use.ts';

/** The longest wait for an existing version to be activated, which normally takes much less. */
const ACTIVATION_MS = 2_000;
/** The longest wait for a version that a token is still generating. A slower token needs further retries. */
const GENERATION_MS = 10_000;

export class SuccessorWait {
  readonly #catalog: Pick<KeyCatalog, 'find' | 'isNextAwaited'>;
  /** Maps the function that ends each wait to its key name. */
  readonly #waiting = new Map<() => void, string>();

  constructor(catalog: Pick<KeyCatalog, 'find' | 'follow' | 'isNextAwaited'>) {
    this.#catalog = catalog;
    catalog.follow(() => {
      for (const [end, key] of this.#waiting) if (catalog.find(key, 0) !== undefined) end();
    });
  }

  /** If `needsSuccessor` is true, waits for an active version or a timeout before returning `failure`. */
  delayUntilActive(use: Use, failure: Failure): Failure | Promise<Failure> {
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
