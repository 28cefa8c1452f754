/** Policies under which operators need approval, and a tenant with its own rules. `World.command` collects the votes. */

import { hash } from 'node:crypto';
import { TENANT_MARKER, tenantText } from '../deployment/policy.ts';
import { DAY, GOVERNED_KEYS, HOUR, KEYS, SECURITY_TEAM } from '../model/terms.ts';
import { activePolicy, changePolicy } from './access.ts';
import { type Actions, action } from './action.ts';
import { race, signing } from './spending.ts';
import { vote } from './votes.ts';

const OWNER = 'tess';

export const GOVERNANCE: Actions = {
  govern: action(3, ({ world, host, pick }) =>
    changePolicy(world, host, {
      governs: pick([['lifecycle'], ['governance'], ['lifecycle', 'governance']]),
    }),
  ),

  /** Makes the same change twice, which takes two approvals. */
  'repeat-change': action(2, async ({ world, host, pick }) => {
    const version = (await world.versions(host, pick(GOVERNED_KEYS))).findLast(
      ({ state }) => state === 'active',
    );
    if (version === undefined) return false;
    for (const at of [host, pick(world.deployment.running)]) {
      if (!(await world.change(at, `keys suspend ${version.name}`))) return false;
      if (!(await world.change(at, `keys resume ${version.name}`))) return false;
    }
    return true;
  }),

  /** Gets a change approved, and then tries one that the approval does not cover. */
  'misuse-approval': action(3, async (turn) => {
    const { world, host, pick } = turn;
    const line = `keys rotate ${pick(GOVERNED_KEYS)} --overlap 2h --reason simulated`;
    const id = (await world.commandOnce(host, line)).refusal?.metadata?.approval;
    if (id === undefined || !(await vote(turn, id, SECURITY_TEAM))) return false;
    const flaw = pick(['other options', 'rejected', 'frozen approver', 'expired']);
    if (flaw === 'rejected') await world.change(host, `approvals reject ${id}`, 'ben');
    if (flaw === 'frozen approver') await world.change(host, 'freeze approver ann');
    if (flaw === 'expired') await world.pass(DAY + HOUR);
    await world.commandOnce(
      pick(world.deployment.running),
      flaw === 'other options' ? line.replace('2h', '0') : line,
    );
    if (flaw === 'frozen approver') await world.change(host, 'unfreeze approver ann');
    return true;
  }),

  /** Under `governance`, and in a cluster, an edit of the file changes nothing, even after a restart. */
  'edit-policy-file': action(1.5, async ({ world, host, pick }) => {
    const { policyHash, text } = await activePolicy(world, host);
    if (!world.deployment.isCluster && !text?.includes('\ngovernance:')) return false;
    host.write('policy.yaml', text.replace('example.org/office', 'example.org/stranger'));
    if (pick([true, false])) await world.command(host, 'policy reload');
    else await world.stop(host).then(() => world.start(host));
    if ((await activePolicy(world, host)).text?.includes('stranger')) {
      world.model.verdicts.violation(
        'restriction-lost',
        `an edit of the file replaced the policy ${policyHash}`,
      );
    }
    host.write('policy.yaml', text);
    await world.command(host, 'policy reload');
    return true;
  }),
};

export const TENANT: Actions = {
  'sign-as-tenant': action(3, (turn) => race(turn, 1, { ...signing('checkout'), key: KEYS.shop })),

  'change-tenant': action(3, async ({ world, host }) => {
    const { model, deployment } = world;
    const { policyHash, text } = await activePolicy(world, host);
    if (text === undefined) return false;
    const active = model.policies.get(policyHash);
    const hasCheckout = !active.hasCheckout;
    world.revisePolicy({ hasCheckout });
    const section = tenantText(world.policy);
    const next = `sha256:${hash('sha256', text.split(TENANT_MARKER)[0] + TENANT_MARKER + section)}`;
    model.policies.set(next, { ...active, hasCheckout });
    return await world.change(host, `tenants apply ${deployment.write(`${next}.yaml`, section)}`, OWNER);
  }),

  /** The owner tries what only the platform may do. */
  'leave-tenant': action(2, async ({ world, host, pick }) => {
    const { model, deployment } = world;
    const foreign = tenantText({ ...world.policy, hasCheckout: true }).replace(
      KEYS.shop,
      pick([KEYS.code, '"*/code"']),
    );
    const lines = [
      `tenants apply ${deployment.write('foreign', foreign)} --reason simulated`,
      `keys suspend ${KEYS.data}@1 --reason simulated`,
      `freeze key ${KEYS.code} --reason simulated`,
      `keys show ${KEYS.code}`,
    ];
    if (model.restrictions.appliesAt(`freeze key ${KEYS.shop}`, host.name)) {
      await deployment.network.command(host, OWNER, ['freeze', 'key', KEYS.shop, '--reason', 'mine']);
      lines.push(`unfreeze key ${KEYS.shop} --reason simulated`);
    }
    for (const line of lines) {
      const { code } = await deployment.network.command(host, OWNER, line.split(' '));
      if (code === 0) model.verdicts.violation('restriction-lost', `a tenant's owner may run \`${line}\``);
    }
    const { printed } = await world.command(
      host,
      pick(['keys list', 'audit query --kind key-use --limit 50']),
      OWNER,
    );
    if (printed.includes('"app/'))
      model.verdicts.violation('restriction-lost', "a tenant's owner sees other keys");
    return true;
  }),

  'freeze-tenant-key': action(1, ({ world, host }) => world.change(host, `freeze key ${KEYS.shop}`)),
};
