/** A person leaves. Each policy that an operator writes later lists them again, and only their freezes stop them. */

import { hash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import type { Host } from '../deployment/host.ts';
import { idOf, LEAVER } from '../deployment/policy.ts';
import { activatePolicy, changeBy } from '../model/commands.ts';
import type { World } from '../world.ts';
import { activePolicy } from './access.ts';
import { type Actions, action } from './action.ts';

const REMOVE = `client remove ${LEAVER} --reason simulated`;
const FREEZE = `freeze workload ${idOf(LEAVER)}`;

export const DEPARTURES: Actions = {
  'remove-person': action(2, async ({ world, host }) => {
    const { model, deployment } = world;
    const { policyHash, text } = await activePolicy(world, host);
    if (!text?.includes(idOf(LEAVER))) return false;
    // The command can fail between two freezes.
    const { impose } = changeBy(model, 'operator', false);
    for (const freeze of [`freeze approver ${LEAVER}`, FREEZE]) impose(freeze);
    const { answer } = await world.commandOnce(host, REMOVE);
    if (answer?.outcome !== 'pending') return false;
    if (!(await activate(world, host, answer, model.policies.get(policyHash)))) return false;

    const repeated = await world.commandOnce(host, REMOVE);
    if (repeated.code !== 0 || repeated.answer.outcome !== 'removed') return false;
    if ((await activePolicy(world, host)).text?.includes(idOf(LEAVER)))
      model.verdicts.violation('false-answer', `\`${REMOVE}\` says "removed", but the policy lists them`);
    for (const member of deployment.running.filter(({ name }) =>
      model.restrictions.appliesAt(FREEZE, name),
    )) {
      const { refusal } = await deployment.network.call(member, LEAVER, 'Admin.ListFreezes', {});
      if (refusal?.reason !== 'CREDENTIAL_FROZEN')
        model.verdicts.violation('restriction-lost', `${member.name} does not refuse ${LEAVER} as frozen`);
    }
    return true;
  }),
};

/** Takes the printed steps. The operator's workstation is not the broker's host, so a file must be copied. */
async function activate(world: World, host: Host, { proposal, nextSteps }, terms): Promise<boolean> {
  const { model } = world;
  if (proposal !== undefined) {
    model.policies.set(proposal.policyHash, terms);
    const rollout = proposal.possibleGain ? ' --at-once' : '';
    return await world.change(host, `policy activate --hash ${proposal.policyHash}${rollout}`);
  }
  const text = readFileSync(/^copy (\S+)/m.exec(nextSteps.join('\n'))[1], 'utf8');
  const policyHash = `sha256:${hash('sha256', text)}`;
  model.policies.set(policyHash, terms);
  host.write('policy.yaml', text);
  const { code } = await world.command(host, 'policy reload');
  activatePolicy(changeBy(model, 'operator', code === 0), policyHash);
  return code === 0;
}
