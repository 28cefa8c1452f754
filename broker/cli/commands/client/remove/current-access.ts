/** Reads the access that `client remove` starts from. */

import { compileLoadedPolicy } from '../../../../../policy/decide/compile.ts';
import type { PolicySet } from '../../../../../policy/decision.ts';
import { type LoadedPolicy, loadPolicy } from '../../../../../policy/load/load.ts';
import { Frozen } from '../../../../../policy/review/frozen.ts';
import { requireValid } from '../../../../evidence/shared/loaded-policy.ts';
import type { FreezeRecord__Output } from '../../../../proto/gen/lastmile/v1/FreezeRecord.ts';
import type { Instance } from '../../workload/instance.ts';

export interface CurrentAccess {
  readonly instance: Instance;
  /** The active policy, with the active administrators. */
  readonly active: LoadedPolicy;
  readonly compiled: PolicySet;
  /** The policy to edit. It is `active`, unless a draft has yet to reach the broker. */
  readonly draft: LoadedPolicy;
  readonly freezes: readonly FreezeRecord__Output[];
  readonly frozen: Frozen;
}

export async function readCurrentAccess(instance: Instance): Promise<CurrentAccess> {
  const { client, activePolicy, policy, activeAdministrators } = instance;
  const { freezes } = await client.admin('ListFreezes', {});
  const active = loadWith(instance, activePolicy, activeAdministrators);
  const draft = policy.equals(activePolicy) ? active : loadWith(instance, policy, activeAdministrators);
  requireValid(active);
  requireValid(draft);
  const compiled = compileLoadedPolicy(active, '');
  return { instance, active, compiled, draft, freezes, frozen: new Frozen(freezes) };
}

/** Loads a policy as the broker does when its administrators change. Errors are in `issues`. */
export function loadWith(
  { config }: Instance,
  policy: Uint8Array,
  administrators: readonly string[],
): LoadedPolicy {
  const { policy: file, trustDomain } = config;
  return loadPolicy(policy, { file, administrators, trustDomain, isInForce: true });
}
