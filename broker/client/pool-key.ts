/** Converts a pool key's state from its wire format. */

import type { PoolKey__Output } from '../proto/gen/lastmile/v1/PoolKey.ts';
import { copiedBytes } from './bytes.ts';
import type { PoolKey } from './inputs-and-results.ts';

/** A state that this client does not know counts as `spent`. */
export function poolKeyOf({ name, state, version, id, label }: PoolKey__Output): PoolKey {
  if (state === 'claimed') {
    return { name, state, version, id: copiedBytes(id), label: copiedBytes(label) };
  }
  return { name, state: state === 'unclaimed' ? state : 'spent' };
}
