/** A person leaves. Each policy that an operator writes later lists them again, and only their freezes stop them. */

import { bootstrapCertificate, type Host } from '../deployment/host.ts';
import { idOf, LEAVER, type PolicyChoices } from '../deployment/policy.ts';
import { activatePolicy, changeBy } from '../model/commands.ts';
import { MINUTE } from '../model/terms.ts';
import type { World } from '../world.ts';
import { activePolicy, changePolicy, isGoverned } from './access.ts';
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
    const terms = model.policies.get(policyHash);
    if (answer?.proposal !== undefined) {
      if (!(await activate(world, host, answer.proposal, terms))) return false;
    } else {
      await recordEdit(world, host, terms, answer?.outcome === 'removed');
      if (answer?.outcome !== 'removed') return false;
    }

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

  /** Another service gets a removed workload's name. */
  'reuse-name': action(1.5, async ({ world, host, pick }) => {
    const { model, deployment } = world;
    if (!model.situation.isHealthy || (await isGoverned(world, host))) return false;
    if (!(await changePolicy(world, host, { hasVisitor: true }))) return false;
    const old = await bootstrapCertificate('visitor', model.now());
    const { code, answer } = await world.commandOnce(host, 'workload remove visitor');
    await recordEdit(world, host, world.policy, code === 0);
    const change = changeBy(model, 'operator', code === 0);
    const { response } = await deployment.network.call(host, 'operator', 'Admin.ListFreezes', {});
    for (const { kind, subject } of response.freezes) {
      if (subject.startsWith(idOf('visitor'))) change.impose(`freeze ${kind} ${subject}`);
    }
    if (code !== 0) return false;
    if (answer.proposal && !(await activate(world, host, answer.proposal, world.policy))) return false;
    if (!(await changePolicy(world, host, {}))) return false;
    if (pick([false, true])) await world.stop(host).then(() => world.start(host));
    await world.pass(MINUTE);
    const renewed = await bootstrapCertificate('visitor', model.now());
    for (const member of deployment.running) {
      const ask = (caller) =>
        deployment.network.call(member, caller, 'KeyUse.GenerateRandom', { length: 16 });
      if ((await ask(old)).response)
        model.verdicts.violation(
          'restriction-lost',
          `${member.name} accepts a removed workload's certificate`,
        );
      if ((await ask(renewed)).refusal?.reason === 'CREDENTIAL_FROZEN')
        model.verdicts.violation('refused', `${member.name} refuses the new workload's certificate`);
    }
    return true;
  }),
};

function activate(
  world: World,
  host: Host,
  { policyHash, possibleGain },
  terms: PolicyChoices,
): Promise<boolean> {
  world.model.policies.set(policyHash, terms);
  return world.change(host, `policy activate --hash ${policyHash}${possibleGain ? ' --at-once' : ''}`);
}

/** Tells the model about a policy that a command has written and activated by itself. */
async function recordEdit(
  world: World,
  host: Host,
  terms: PolicyChoices,
  isConfirmed: boolean,
): Promise<void> {
  const { policyHash } = await activePolicy(world, host);
  if (policyHash === undefined || world.model.policies.has(policyHash)) return;
  world.model.policies.set(policyHash, terms);
  activatePolicy(changeBy(world.model, 'operator', isConfirmed), policyHash);
}
