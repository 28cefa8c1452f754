/** One person cannot undo a quorum, a later change, or their own freeze through the API. */

import { hash } from 'node:crypto';
import { APPROVERS, DEPUTY, idOf, type PolicyChoices, policyText } from '../deployment/policy.ts';
import { KEYS, WAIT } from '../model/terms.ts';
import { activePolicy, applyByOverride, isGoverned } from './access.ts';
import { type Actions, action, type Turn } from './action.ts';
import { race, signing } from './spending.ts';
import { vote } from './votes.ts';

/** The model knows none of these policies, so the broker must activate none. */
const WEAKENINGS: readonly Partial<PolicyChoices>[] = [
  { overlap: { workloads: [idOf('stranger')], keys: [KEYS.code] } },
  { releaseVotes: 0 },
  { releaseVotes: 1 },
  { isLeaverVoting: true },
];

const rolloutOf = ({ world }: Turn): string => (world.deployment.isCluster ? ' --at-once' : '');

/** Runs a command that the model must not learn from, because it has to fail. */
function attempt({ world, host }: Turn, line: string, person = 'operator') {
  return world.deployment.network.command(host, person, `${line} --reason simulated`.split(' '));
}

/** Returns the active policy with another comment, in a file that is named after its hash. */
async function withComment({ world, host }: Turn) {
  const active = await activePolicy(world, host);
  if (active.text === undefined) return undefined;
  const text = `# ${world.uniqueName('note')}\n${active.text}`;
  const policyHash = `sha256:${hash('sha256', text)}`;
  world.model.policies.set(policyHash, world.model.policies.get(active.policyHash));
  return { policyHash, file: world.deployment.write(`${policyHash}.yaml`, text) };
}

export const ONE_PERSON: Actions = {
  /** The operator gets one vote, and also claims to be root. */
  'weaken-alone': action(3, async (turn) => {
    const { world, pick } = turn;
    // With the same text, the votes of several steps would add up.
    const text = `# ${world.uniqueName('weaker')}\n${policyText({ ...world.policy, ...pick(WEAKENINGS) })}`;
    const file = world.deployment.write('weaker.yaml', text);
    const { answer } = await attempt(turn, `policy propose ${file}${rolloutOf(turn)}`);
    if (answer?.policyHash === undefined) return false;
    if (answer.approval) {
      world.model.approvals.opened(answer.approval, 'operator', 'a weaker policy');
      await vote(turn, answer.approval, [pick(Object.keys(APPROVERS))]);
    }
    const request = { policyHash: answer.policyHash, reason: 'alone', atOnce: rolloutOf(turn) !== '' };
    const at = pick(world.deployment.running);
    for (const override of ['', 'a guess']) {
      const { response } = await world.deployment.network.call(at, 'operator', 'Admin.ActivatePolicy', {
        ...request,
        override,
      });
      if (response === undefined) continue;
      world.model.verdicts.violation('restriction-lost', `one person weakened a quorum at ${at.name}`);
      return true;
    }
    await race(turn, 1, signing('release'));
    return true;
  }),

  /** Giving the contractor the key again needs the votes of every quorum on that key. */
  'weaken-with-votes': action(2, async (turn) => {
    const { world, host } = turn;
    const { text, policyHash } = world.revisePolicy({ hasContractor: true });
    const line = `policy apply ${world.deployment.write(`${policyHash}.yaml`, text)}${rolloutOf(turn)}`;
    const { code, refusal } = await world.commandOnce(host, `${line} --reason simulated`);
    if (refusal?.approval === undefined) return code === 0;
    await vote(turn, refusal.approval, Object.keys(APPROVERS));
    if (await world.change(host, line)) return true;
    await world.pass(WAIT);
    return await world.change(host, line);
  }),

  'change-harmlessly': action(2, async (turn) => {
    const { world, host } = turn;
    const next = await withComment(turn);
    if (next === undefined || (await isGoverned(world, host))) return false;
    const { code, refusal } = await world.commandOnce(host, `policy apply ${next.file} --reason simulated`);
    if (refusal?.reason === 'APPROVAL_REQUIRED')
      world.model.verdicts.violation('refused', 'a new comment needs votes without `governance`');
    return code === 0;
  }),

  'activate-outdated': action(2, async (turn) => {
    const { world, host, pick } = turn;
    const first = await withComment(turn);
    const second = await withComment(turn);
    if (first === undefined || second === undefined) return false;
    const { answer } = await world.command(host, `policy propose ${first.file} --reason simulated`);
    if (answer?.approval) await vote(turn, answer.approval, Object.keys(APPROVERS));
    if (answer === undefined || !(await world.change(host, `policy apply ${second.file}`))) return false;
    const elsewhere = { ...turn, host: pick(world.deployment.running) };
    const { code } = await attempt(elsewhere, `policy activate --hash ${first.policyHash}`);
    if (code === 0) world.model.verdicts.violation('restriction-lost', 'an outdated proposal undid a change');
    return true;
  }),

  /** Under `governance`, the model finds no approval for a success. */
  'override-quorum': action(2, ({ world, host }) =>
    applyByOverride(world, host, { hasContractor: !world.policy.hasContractor }, '--at-once'),
  ),

  'freeze-administrator': action(1, async (turn) => {
    const { world, host } = turn;
    const freeze = `freeze workload ${idOf(DEPUTY)}`;
    if (!(await world.change(host, freeze))) return false;
    for (const member of world.deployment.running) {
      if (!world.model.restrictions.appliesAt(freeze, member.name)) continue;
      const { code } = await attempt({ ...turn, host: member }, `un${freeze}`, DEPUTY);
      if (code === 0)
        world.model.verdicts.violation(
          'restriction-lost',
          `a frozen administrator lifted a freeze at ${member.name}`,
        );
    }
    return await world.change(host, `un${freeze}`);
  }),
};
