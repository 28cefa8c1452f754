/** Refuses a rollback that would give a workload, a person or an approver's key back the access that a later change removed. */

import { settingsIn } from '../../../../policy/diff/undone-changes.ts';
import { lastmile } from '../../../base/command-hint.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { LastmileError } from '../../../client/transport/errors.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { printable } from '../../shared/output.ts';

/** The most that `Admin.ListPolicies` returns. */
const MAX_ACTIVATIONS = 1000;
const MAX_NAMED = 10;

/** A caller may undo the last change if it was their own, or an edit of the policy file. @throws CliError */
export async function refuseRestoredAccess(client: ControlClient, policyHash: string): Promise<void> {
  const restored = await restoredAccess(client, policyHash).catch((error: unknown) => {
    // The role may not allow these queries, and a restore may have lost a text. The activation reports an unknown hash.
    if (error instanceof LastmileError && error.reason === 'POLICY_DENIED') return [];
    if (error instanceof LastmileError && error.reason === 'REQUEST_INVALID') return [];
    throw error;
  });
  if (restored.length === 0) return;
  const rest = restored.length > MAX_NAMED ? ` and ${restored.length - MAX_NAMED} more` : '';
  const named = printable(restored.slice(0, MAX_NAMED).join(', '));
  throw new CliError(EXIT.failed, `this rollback would bring back what was removed since: ${named}${rest}`, {
    advice: [
      `save the policy with ${lastmile`policy show --hash ${policyHash} --out FILE`}, and delete what must stay removed`,
      `then run ${lastmile`policy apply FILE --reason '…'`}`,
    ],
  });
}

async function restoredAccess(client: ControlClient, policyHash: string): Promise<string[]> {
  const earlier = await client.admin('GetPolicy', { policyHash });
  // A pending proposal is no rollback, and the broker refuses one that is outdated.
  if (earlier.base !== '') return [];
  const active = holdersIn((await client.admin('GetPolicy', {})).content);
  const restored = [...holdersIn(earlier.content)].filter(([id]) => !active.has(id));
  if (restored.length === 0) return [];
  const { activations } = await client.admin('ListPolicies', { limit: MAX_ACTIVATIONS });
  const [last] = activations;
  if (last?.before === policyHash && (last.by === '' || last.by === client.spiffeId)) return [];
  // A proposal whose rollout ended is not pending, and was never active.
  if (!activations.some(({ before }) => before === policyHash)) return [];
  return restored.map(([, description]) => description);
}

/** Describes each holder of access in a policy, by an id that the order of the lists and the ids of rules do not affect. */
function holdersIn(policy: Uint8Array): ReadonlyMap<string, string> {
  const settings = settingsIn(policy);
  const holders = new Map<string, string>();
  for (const [path, value] of settings) {
    const [tenant, section, name, field, , keyField] = path.split(' ');
    const isDenied = settings.get(`${tenant} rules ${name} effect`) === 'deny';
    if (section === 'rules' && field === 'workloads' && !isDenied) {
      holders.set(`workload ${value}`, `the workload ${value}`);
    }
    if (section === 'roles' && field === 'members') holders.set(path, `${value} in the role ${name}`);
    if (section === 'tenants' && field === 'owners') holders.set(path, `${value} as an owner of ${name}`);
    if (section === 'groups') holders.set(path, `${value} in the group ${name}`);
    if (section === 'approvers' && keyField === 'publicKey') {
      holders.set(`key ${value}`, `a key of the approver ${name}`);
    }
  }
  return holders;
}
