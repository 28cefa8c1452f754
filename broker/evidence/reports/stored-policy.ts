/** Fetches the text of an earlier policy from the brokers. */

import { hash as digest } from 'node:crypto';
import type { ControlClient } from '../../client/control-client.ts';
import { LastmileError } from '../../client/transport/errors.ts';

/** Returns undefined if the text is not available. */
export type ReadPolicy = (hash: string) => Promise<Uint8Array | undefined>;

/** A member stores only the policies that it has enforced. */
export async function storedPolicy(
  brokers: readonly { readonly client: Pick<ControlClient, 'audit'> }[],
  hash: string,
): Promise<Uint8Array | undefined> {
  for (const { client } of brokers) {
    try {
      const { policy } = await client.audit('GetAccess', { policyHash: hash });
      if (`sha256:${digest('sha256', policy)}` === hash) return policy;
    } catch (error) {
      if (!(error instanceof LastmileError) || error.reason !== 'POLICY_DENIED') throw error;
    }
  }
  return undefined;
}
