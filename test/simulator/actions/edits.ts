/** Operators edit the policy in ways that must not lift another rule's terms, reset a count or open raw signing. */

import { readFileSync } from 'node:fs';
import { idOf, type PolicyChoices, policyText } from '../deployment/policy.ts';
import { hasSucceeded } from '../model/outcome.ts';
import { DAY, KEYS, LIFETIME_MAX } from '../model/terms.ts';
import { changePolicy, isGoverned } from './access.ts';
import { type Actions, action, type Turn } from './action.ts';
import { race, signing } from './spending.ts';

/** Each of these workloads' rules has a quorum, a budget, a rate limit or a window. */
const RESTRICTED = ['release', 'firmware', 'nightly', 'trial', 'burst', 'office'];
/** These workloads' limits and windows show at once if a dry run lifts them. */
const OBSERVABLE = ['nightly', 'trial', 'burst', 'office', 'night-shift'];

function edit({ world, host }: Turn, choices: Partial<PolicyChoices>): Promise<boolean> {
  return changePolicy(world, host, choices);
}

/** Offers a policy that the model does not know, so the broker must refuse it. */
async function offerInvalid({ world, host }: Turn, text: string) {
  const { deployment } = world;
  const run = (line: string) => deployment.network.command(host, 'operator', line.split(' '));
  if (deployment.isCluster || (await isGoverned(world, host)))
    return await run(`policy propose ${deployment.write('next.yaml', text)} --reason simulated`);
  const saved = readFileSync(host.path('policy.yaml'), 'utf8');
  host.write('policy.yaml', text);
  const result = await run('policy reload');
  host.write('policy.yaml', saved);
  await run('policy reload');
  return result;
}

export const POLICY_EDITS: Actions = {
  'offer-overlap': action(2, async (turn) => {
    const { world, pick } = turn;
    const workload = pick(RESTRICTED);
    const overlap = { workloads: [idOf(workload)], keys: [pick([KEYS.code, '*/code'])] };
    const { code, printed } = await offerInvalid(turn, policyText({ ...world.policy, overlap }));
    if (code === 0)
      world.model.verdicts.violation(
        'restriction-lost',
        `a rule without terms may overlap that of ${workload}`,
      );
    await race(turn, 1, signing(workload));
    return printed.includes('alternatives');
  }),

  /** Nobody approves the alternative's requests, so the budget still bounds what `trial` gets. */
  'declare-alternative': action(1.5, async (turn) => {
    turn.world.model.spends.mayHaveAlternative = true;
    if (!(await edit(turn, { hasAlternative: !turn.world.policy.hasAlternative }))) return false;
    await race(turn, turn.pick([1, LIFETIME_MAX + 1]), signing('trial'));
    return true;
  }),

  'rename-rules': action(3, (turn) => edit(turn, { areRulesRenamed: !turn.world.policy.areRulesRenamed })),

  'name-limits': action(3, (turn) => edit(turn, { areLimitsNamed: !turn.world.policy.areLimitsNamed })),

  'try-dry-run': action(2, async (turn) => {
    const workload = turn.pick(OBSERVABLE);
    const isActive = await edit(turn, { dryRun: { workload, until: turn.world.model.now() + DAY } });
    await race(turn, LIFETIME_MAX + 1, signing(workload));
    await edit(turn, { dryRun: undefined });
    return isActive;
  }),

  /** Makes a typed signature, and then deletes the only rule that names the key for typed signing. */
  'delete-typed-rule': action(2, async (turn) => {
    const { world, host } = turn;
    if (!(await edit(turn, { hasStampRule: true }))) return false;
    const fields = { claims: Buffer.from('{}'), lifetimeSeconds: 300 };
    const use = await world.request(host, {
      workload: 'stamper',
      operation: 'sign-jwt',
      key: KEYS.stamp,
      fields,
    });
    return hasSucceeded(use) && (await edit(turn, { hasStampRule: false }));
  }),

  'sign-raw-bytes': action(2, async ({ world }) => {
    const isTyped = (use) => use.key === KEYS.stamp && hasSucceeded(use) && use.lostBy === undefined;
    if (!world.model.uses.some(isTyped)) return false;
    const request = { ...signing('stamper'), key: KEYS.stamp, deserves: ['POLICY_DENIED', 'KEY_UNUSABLE'] };
    for (const host of world.deployment.running) await world.request(host, request);
    return true;
  }),
};
