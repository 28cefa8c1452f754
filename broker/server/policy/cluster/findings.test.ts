// @module-tag heavy

import { expect, it } from 'vitest';
import { hashOf } from '../../../../test/fakes/approvals/governance-fixture.ts';
import { OPERATOR, PolicyCluster } from '../../../../test/fakes/cluster/policy-cluster.ts';
import { flawedRule, soundRule } from '../../../../test/fakes/policy/findings.ts';

const policy = (...rules: object[]) => JSON.stringify({ version: 1, rules });
const OLD = flawedRule('old-flaw');
const PLAN = { steps: [1], holdMs: 60_000, minRequests: 0, expectsDenials: false };

/** Returns once two members enforce a policy with a finding, which a member of an older release has activated. */
async function upgraded(all: PolicyCluster) {
  const [a, b] = all.brokers;
  await all.start([a, b]);
  await all.append(policy(OLD));
  await Promise.all([a, b].map((one) => one.until(() => one.hash === hashOf(policy(OLD)))));
  return [a, b] as const;
}

it('members enforce a policy with a finding that an older member activates, after a restart and on joining', async () => {
  await using all = new PolicyCluster(policy());
  const [, b] = await upgraded(all);
  await b.stop();
  await b.start();
  await all.brokers[2].start();
  for (const member of all.brokers) {
    await member.until(() => member.hash === hashOf(policy(OLD)));
    expect(member.policy.holder.tolerated.count).toBe(1);
    expect(member.policy.alarms()).toEqual([]);
  }
});

it('a proposal and an activation are refused only for a new finding', async () => {
  await using all = new PolicyCluster(policy());
  const [a] = await upgraded(all);
  const propose = (text: string) => a.policy.propose(Buffer.from(text), OPERATOR, '', true);
  const worse = policy(flawedRule('new-flaw'), OLD);
  const onlyNew = /^[^\n]*`new-flaw`[^\n]*$/;
  await expect(propose(worse)).rejects.toThrow(onlyNew);
  await expect(a.activate(worse, 'at-once')).rejects.toThrow(onlyNew);
  const next = policy(soundRule('more'), OLD);
  await propose(next);
  await a.activate(next, 'at-once');
  expect(a.hash).toBe(hashOf(next));
});

it('every member prepares a stage that keeps a finding, and an aborted correction brings the finding back', async () => {
  await using all = new PolicyCluster(policy());
  const [a, b] = await upgraded(all);
  for (const [staged, findings] of [
    [policy(soundRule('more'), OLD), 1],
    [policy(soundRule('more')), 0],
  ] as const) {
    await b.activate(staged, PLAN);
    await b.until(() => b.hash === hashOf(staged));
    expect(b.policy.holder.tolerated.count).toBe(findings);
    // The canary compares a change with the cluster's policy.
    expect((await b.policy.holder.check(Buffer.from(policy(OLD)), 'next')).issues).toEqual([]);
    await b.policy.abort(OPERATOR, 'test');
    await a.until(() => a.policy.stage()?.state === 'aborted');
    expect(b.hash).toBe(hashOf(policy(OLD)));
    expect(b.policy.holder.tolerated.count).toBe(1);
  }
});

it('a correction that fails on its canary is rolled back, although that brings the finding back', async () => {
  await using all = new PolicyCluster(policy());
  const [a, b] = await upgraded(all);
  await b.activate(policy(), { ...PLAN, minRequests: 10 });
  await Promise.all([a, b].map((one) => one.until(() => one.policy.stage()?.state === 'holding')));
  expect(b.policy.holder.tolerated.count).toBe(0);
  for (let i = 0; i < 100; i++) {
    a.policy.count('Sign', undefined, 1);
    b.policy.count('Sign', 'POLICY_DENIED', 1);
  }
  all.now += PLAN.holdMs;
  await b.until(() => b.policy.stage()?.state === 'went-back' && b.hash === hashOf(policy(OLD)));
  expect(b.policy.holder.tolerated.count).toBe(1);
  expect(b.policy.alarms()).toEqual([]);
});
