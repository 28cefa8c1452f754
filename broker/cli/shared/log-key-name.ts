/** Asks the broker whether the key with the renewal CA's name signs its audit log. */

import { RENEWAL_CA_KEY } from '../../../policy/names/key-name.ts';
import type { ControlClient } from '../../client/control-client.ts';
import { LastmileError } from '../../client/transport/errors.ts';

/** Returns the `logKey` that `isLogKeyName` needs to classify these keys. Asks only if one of the names is ambiguous. */
export async function logKeyFor(
  client: ControlClient,
  keys: readonly { readonly key: string }[],
): Promise<string | undefined> {
  if (!keys.some(({ key }) => key === RENEWAL_CA_KEY)) return undefined;
  try {
    // A broker that names no log key has no renewal CA.
    return (await client.admin('ListKeyVersions', {})).logKey || RENEWAL_CA_KEY;
  } catch (error) {
    // The caller's role may lack this method, which its command does not otherwise need.
    if (error instanceof LastmileError) return undefined;
    throw error;
  }
}
