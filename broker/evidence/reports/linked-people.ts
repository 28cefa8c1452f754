/** Finds the powers that an answer about SPIFFE IDs leaves out, because their people have other names. */

import type { ControlClient } from '../../client/control-client.ts';
import { LastmileError } from '../../client/transport/errors.ts';
import type { LinkedPerson } from './linked-powers.ts';

/** Returns none if the policy cannot be read: only an unscoped role may link names, and the answer itself stands. */
export async function linkedPeople(
  client: Pick<ControlClient, 'audit'> | undefined,
  subjects: readonly { readonly kind: string; readonly name: string }[],
): Promise<LinkedPerson[]> {
  const ids = subjects
    .filter(({ kind }) => kind === 'workload' || kind === 'subject')
    .map(({ name }) => name);
  if (ids.length === 0) return [];
  // Loaded here, because most answers need no policy.
  const { modelIfReadable } = await import('../query/active-policy.ts');
  const { powersBeyond } = await import('../../../policy/review/person-access.ts');
  try {
    const model = await modelIfReadable(client);
    return model === undefined ? [] : [...new Set(ids)].flatMap((id) => powersBeyond(model, id));
  } catch (error) {
    if (error instanceof LastmileError) return [];
    throw error;
  }
}
