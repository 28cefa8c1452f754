/** Operators who take access away and give it back. */

import { X509Certificate } from 'node:crypto';
import type { Host } from '../deployment/host.ts';
import { idOf, type PolicyChoices } from '../deployment/policy.ts';
import { activatePolicy, changeBy } from '../model/commands.ts';
import { DAY, KEYS } from '../model/terms.ts';
import type { World } from '../world.ts';
import { type Actions, action } from './action.ts';

const FREEZABLE = [
  `key ${KEYS.code}`,
  `key ${KEYS.data}`,
  `workload ${idOf('app')}`,
  `workload ${idOf('nightly')}`,
  'rule office',
];

export async function activePolicy(
  world: World,
  host: Host,
): Promise<{ policyHash?: string; text?: string }> {
  const { response } = await world.deployment.network.call(host, 'operator', 'Admin.GetPolicy', {});
  return { policyHash: response?.policyHash, text: response?.content.toString() };
}

export async function isGoverned(world: World, host: Host): Promise<boolean> {
  if (world.model.restrictions.stateOf('require governance') === 'lifted') return false;
  return (await activePolicy(world, host)).text?.includes('\ngovernance:') ?? true;
}

/** Root on the broker's host replaces the votes of the quorums that the change weakens. */
export function applyByOverride(
  world: World,
  host: Host,
  choices: Partial<PolicyChoices>,
  rollout: string,
): Promise<boolean> {
  const { text, policyHash } = world.revisePolicy(choices);
  const file = world.deployment.write(`${policyHash}.yaml`, text);
  return world.change(
    host,
    `policy apply ${file} --override${world.deployment.isCluster ? ` ${rollout}` : ''}`,
  );
}

/** Under `governance`, proposes and activates the policy. Otherwise root overrides in a cluster, or edits the file. */
export async function changePolicy(
  world: World,
  host: Host,
  choices: Partial<PolicyChoices>,
  rollout = '--at-once',
): Promise<boolean> {
  const { isCluster } = world.deployment;
  const needsVotes = await isGoverned(world, host);
  if (isCluster && !needsVotes) return await applyByOverride(world, host, choices, rollout);
  const { text, policyHash } = world.revisePolicy(choices);
  if (needsVotes) {
    const options = isCluster ? ` ${rollout}` : '';
    const file = world.deployment.write('next.yaml', text);
    const isProposed = await world.change(
      host,
      `policy propose ${file}${options === ' --at-once' ? options : ''}`,
    );
    return isProposed && (await world.change(host, `policy activate --hash ${policyHash}${options}`));
  }
  host.write('policy.yaml', text);
  const { code } = await world.command(host, 'policy reload');
  activatePolicy(changeBy(world.model, 'operator', code === 0), policyHash);
  return code === 0;
}

export const ACCESS: Actions = {
  freeze: action(2, ({ world, host, pick }) => world.change(host, `freeze ${pick(FREEZABLE)}`)),

  unfreeze: action(3, async ({ world, host, pick }) => {
    const subject = pick(world.model.restrictions.subjects('freeze'));
    return subject !== undefined && (await world.change(host, `unfreeze ${subject}`));
  }),

  'change-policy': action(2, ({ world, host }) =>
    changePolicy(world, host, { hasContractor: !world.policy.hasContractor }),
  ),

  'stage-policy': action(1, async ({ world, host, pick }) => {
    if (!world.deployment.isCluster) return false;
    const isStaged = await changePolicy(
      world,
      host,
      { hasContractor: true },
      '--stage 1,all --hold 10m --min-requests 0 --detach',
    );
    if (isStaged && pick([true, false])) await world.change(host, 'policy abort');
    return isStaged;
  }),

  revoke: action(1, async ({ world, host, pick }) => {
    const issued = pick(
      world.model.uses.filter(({ fields, response }) => fields.profile === 'leaf' && response !== undefined),
    );
    if (issued === undefined) return false;
    const serial = new X509Certificate(issued.response.certificate).serialNumber.toLowerCase();
    const { answer } = await world.command(
      host,
      `certificates revoke --serial ${serial} --yes --reason simulated`,
    );
    return answer?.withoutCrl === 1;
  }),

  'expect-findings': action(0.5, ({ world, host }) => {
    const until = new Date(world.model.now() + DAY).toISOString();
    return world.change(
      host,
      `findings expect unusual-rate --workload ${idOf('app')} --max 1000 --until ${until}`,
    );
  }),
};
