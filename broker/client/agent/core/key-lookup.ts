/** Reads keys without delaying their rotations, and acknowledges new versions separately. */

import type { CallOptions, LastmileClient, UsableKey, WatchedKey } from '../../client.ts';
import { LastmileError } from '../../transport/errors.ts';

type Limits = Pick<CallOptions, 'signal' | 'deadlineMs'>;

/** Callers pass the options of a key use, of which `watchKeys` would refuse the rest. */
function onlyLimits({ signal, deadlineMs }: Limits): Limits {
  return { ...(signal && { signal }), ...(deadlineMs !== undefined && { deadlineMs }) };
}

/** False for a pool key that this workload has not claimed, or has released. No service lists such a key. */
export function isShown({ pool }: UsableKey): boolean {
  return pool === undefined || pool.state === 'claimed';
}

/** @throws LastmileError */
export async function lookUpKey(client: LastmileClient, key: string, limits: Limits): Promise<WatchedKey> {
  for await (const { keys } of client.watchKeys({ ...onlyLimits(limits), keys: [key], passive: true })) {
    if (keys[0] !== undefined) return keys[0];
    throw new LastmileError('POLICY_DENIED', 'the key does not exist, or no rule lets this workload use it', {
      code: 'PERMISSION_DENIED',
      performed: 'no',
    });
  }
  throw new LastmileError('CANCELLED', 'the call was cancelled', { code: 'CANCELLED', performed: 'no' });
}

/** Pinning a version of a key without `needs` holds its rotation. Releases that hold, for a client that will follow. */
export async function acknowledgeNext(
  client: LastmileClient,
  { key, needs, versions }: WatchedKey,
  limits: Limits,
): Promise<void> {
  if (needs !== undefined || !versions.some(({ state }) => state === 'pre-activation')) return;
  // A failure only delays the rotation until the next attempt, so it must not fail the client's request.
  await client
    .watchKeys({ ...onlyLimits(limits), keys: [key] })
    .next()
    .catch(() => undefined);
}
