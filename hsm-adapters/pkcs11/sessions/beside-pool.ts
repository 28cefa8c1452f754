/** Opens a session outside the pool on a token whose session limit the pool may have reached. */

import { ckrReason } from '../cryptoki/ckr.ts';
import { CkrError } from '../cryptoki/cryptoki.ts';
import type { SessionPool } from './session-pool.ts';

/** Bounds the wait, because the pool's borrowers may themselves be waiting for the new session. */
const WAIT_MS = 2000;

/** If the token refuses, takes one session from the pool and tries once more. Load then cannot block administration. */
export async function openBesidePool<H>(pool: SessionPool<unknown>, open: () => Promise<H>): Promise<H> {
  const ready = Promise.withResolvers<void>();
  try {
    return await open();
  } catch (error) {
    if (!(error instanceof CkrError)) throw error;
    // Not every module names its session limit, so any refusal counts if the pool has a session to spare.
    if (pool.held < 2 && ckrReason(error.ckr) !== 'SESSION_LIMIT') throw error;
    pool.shrinkByOne(error, ready.resolve);
  }
  const timer = setTimeout(ready.resolve, WAIT_MS);
  await ready.promise;
  clearTimeout(timer);
  return await open();
}
