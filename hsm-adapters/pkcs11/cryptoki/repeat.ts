/** Repeats calls that use no key, if an overloaded device may have refused them. `FaultCheck` repeats key uses. */

import { MAX_ATTEMPTS, mayMeanOverload } from '../../adapter.ts';
import { CkrError } from './cryptoki.ts';

/** `attempts` counts the calls so far, the last of which failed with `error`. */
export function shouldRepeat(error: unknown, attempts: number): boolean {
  if (attempts >= MAX_ATTEMPTS) return false;
  return error instanceof CkrError && mayMeanOverload(error.name);
}

/** `read` must change nothing on the token. */
export async function repeatRead<T>(read: () => Promise<T>): Promise<T> {
  for (let attempts = 1; ; attempts++) {
    try {
      return await read();
    } catch (error) {
      if (!shouldRepeat(error, attempts)) throw error;
    }
  }
}

export function repeatReadSync<T>(read: () => T): T {
  for (let attempts = 1; ; attempts++) {
    try {
      return read();
    } catch (error) {
      if (!shouldRepeat(error, attempts)) throw error;
    }
  }
}
