/** Loads a broker's active policy, and models who can do what under it. */

import type { LoadedPolicy } from '../../../policy/load/load.ts';
import { AccessModel } from '../../../policy/review/access-model.ts';
import type { ControlClient } from '../../client/control-client.ts';
import { LastmileError } from '../../client/transport/errors.ts';
import { CliError } from '../../common/errors/cli-error.ts';
import type { GetAccessResponse__Output } from '../../proto/gen/lastmile/v1/GetAccessResponse.ts';
import { loadedPolicy } from '../shared/loaded-policy.ts';

export type Access = GetAccessResponse__Output;

export function modelOf(loaded: LoadedPolicy, { abilities, frozen, now }: Access): AccessModel {
  return new AccessModel(loaded, { abilities, frozen, now: Date.parse(now) });
}

/** Returns who can do what under the active policy. */
export function activeModel(access: Access): AccessModel {
  return modelOf(activePolicy(access).loaded, access);
}

/** For an answer that needs neither `Audit.GetAccess` nor a policy that this release can load. */
export async function modelIfReadable(
  client: Pick<ControlClient, 'audit'> | undefined,
): Promise<AccessModel | undefined> {
  try {
    const access = await client?.audit('GetAccess', {});
    return access && activeModel(access);
  } catch (error) {
    if (error instanceof CliError) return undefined;
    if (error instanceof LastmileError && ['POLICY_DENIED', 'CONFLICT'].includes(error.reason)) {
      return undefined;
    }
    throw error;
  }
}

export function activePolicy({
  policy,
  administrators,
  lastingOverlaps,
}: Access): ReturnType<typeof loadedPolicy> {
  const { loaded, hash } = loadedPolicy(policy, {
    file: 'the active policy',
    administrators,
    isInForce: true,
  });
  return { loaded: { ...loaded, lasting: new Set(lastingOverlaps) }, hash };
}
