/** Tests linked counters in a cluster whose members enforce different policies, as in a staged rollout. */

import { expect, it, onTestFinished } from 'vitest';
import type { Allowance, Limit } from '../../../policy/decision.ts';
import { FOREVER } from '../../../policy/load/counts.ts';
import { MemoryCluster } from '../../../test/fakes/cluster/memory-cluster.ts';
import { Consuming } from '../../../test/fakes/key-use/enforcement-fixture.ts';
import { portOf } from '../../state/sqlite/port.ts';
import { BudgetRows } from '../../state/tables/budget-rows.ts';
import { historyRows } from '../../state/tables/count-history.ts';

async function start() {
  const all = new MemoryCluster();
  const members = await all.startAll();
  const brokers = await Promise.all(members.map((member) => Consuming.open(member)));
  onTestFinished(async () => {
    for (const broker of brokers) await broker.close();
    await all[Symbol.asyncDispose]();
  });
  const [old, canary, proposer] = brokers as [Consuming, Consuming, Consuming];
  const budgets = portOf(BudgetRows, proposer.member.store);
  async function link(until = FOREVER): Promise<void> {
    const links = [
      { to: 'new', from: 'old', until },
      { to: 'old', from: 'new', until },
    ];
    await budgets.raise(historyRows({ links, retired: [] }));
  }
  async function sign(broker: Consuming, costs: Partial<Allowance>, times: number): Promise<number> {
    await broker.member.cluster.catchUp();
    let signed = 0;
    while (signed < times && (await broker.sign(costs)) === 'a') signed++;
    return signed;
  }
  return { old, canary, budgets, link, sign };
}

const limits = (id: string, max: number, perMs?: number): { limits: Limit[] } => ({
  limits: [{ id, max, perMs, by: 'key', unit: 'calls', window: 'smooth' }],
});

it.each([
  ['a budget', undefined],
  ['a small rate limit', 3_600_000],
])('the old and the new counter of %s admit `max` together', async (_name, perMs) => {
  const { old, canary, link, sign } = await start();
  expect(await sign(old, limits('old', 9, perMs), 3)).toBe(3);
  await link();
  expect(await sign(canary, limits('new', 9, perMs), 4)).toBe(4);
  expect(await sign(old, limits('old', 9, perMs), 9)).toBe(2);
  expect(await sign(canary, limits('new', 9, perMs), 9)).toBe(0);
});

it('a leased rate limit leaves out what its old counter has spent or leased', async () => {
  const { old, canary, link, sign } = await start();
  expect(await sign(old, limits('old', 100, 3_600_000), 40)).toBe(40);
  await link();
  const signed = await sign(canary, limits('new', 100, 3_600_000), 100);
  expect(signed).toBeLessThanOrEqual(60);
  // A lease is at most an eighth of `max`.
  expect(signed).toBeGreaterThanOrEqual(60 - 13);
});

it('a link between rate limits ends, so that the old name can be used again', async () => {
  const { old, canary, link, sign } = await start();
  await sign(old, limits('old', 2, 3_600_000), 2);
  await link(Date.now() - 60_000);
  expect(await sign(canary, limits('new', 2, 3_600_000), 9)).toBe(2);
});

it('a count that was lost stays lost under its new name', async () => {
  const { canary, budgets, link, sign } = await start();
  await budgets.spend('old');
  await link();
  expect(await sign(canary, limits('new', 9), 9)).toBe(0);
});

it('only one of two simultaneous requests under the old and the new guard is signed', async () => {
  const { old, canary, link } = await start();
  await link();
  for (const { member } of [old, canary]) await member.cluster.catchUp();
  const under = (broker: Consuming, id: string) =>
    broker.sign({ guards: [{ id, kind: 'unique', value: 'payout' }] }, { content: id });
  const answers = await Promise.all([under(old, 'old'), under(canary, 'new')]);
  expect(answers.filter((answer) => answer === 'POLICY_DENIED')).toHaveLength(1);
});
