// @module-tag heavy

import { expect, it, vi } from 'vitest';
import { hashOf } from '../../../../test/fakes/approvals/governance-fixture.ts';
import { type PolicyBroker, PolicyCluster, signing } from '../../../../test/fakes/cluster/policy-cluster.ts';

const [NONE, ONE, TWO] = [signing([]), signing(['k']), signing(['k', 'l'])];
const UNAVAILABLE = { reason: 'STATE_UNAVAILABLE' };

/** Holds each of the broker's next two loads at its last step, until the test releases it. */
function holdLoads({ policy: { holder } }: PolicyBroker, cleanup: DisposableStack) {
  const original = holder.setClusterPolicy.bind(holder);
  const spy = cleanup.use(vi.spyOn(holder, 'setClusterPolicy'));
  const loads = [0, 1].map(() => {
    const entered = Promise.withResolvers<void>();
    const gate = Promise.withResolvers<void>();
    cleanup.defer(gate.resolve);
    spy.mockImplementationOnce(async (hash) => {
      entered.resolve();
      await gate.promise;
      await original(hash);
    });
    return { entered: entered.promise, release: gate.resolve };
  });
  return { loads, spy };
}

const catchesUp = ({ member }: PolicyBroker) =>
  vi.waitFor(() => member.cluster.catchUp(), { timeout: 60_000 });

it('catches up after one slow load of a policy, however often it has retried meanwhile', async () => {
  await using all = new PolicyCluster(TWO);
  const [a, b] = all.brokers;
  await all.start([a, b]);
  await catchesUp(a);
  using cleanup = new DisposableStack();
  const { loads, spy } = holdLoads(a, cleanup);

  await all.append(ONE);
  await loads[0].entered;
  for (let i = 0; i < 3; i++) await expect(a.member.cluster.catchUp()).rejects.toMatchObject(UNAVAILABLE);
  for (const { release } of loads) release();
  await catchesUp(a);
  expect([a.hash, spy.mock.calls.length]).toEqual([hashOf(ONE), 1]);
});

it('does not count as caught up by a load that began before the latest change', async () => {
  await using all = new PolicyCluster(TWO);
  const [a, b] = all.brokers;
  await all.start([a, b]);
  await catchesUp(a);
  using cleanup = new DisposableStack();
  const { loads } = holdLoads(a, cleanup);

  await all.append(ONE);
  await loads[0].entered;
  await all.append(NONE);
  await expect(a.member.cluster.catchUp()).rejects.toMatchObject(UNAVAILABLE);
  const waiting = expect(a.member.cluster.catchUp()).rejects.toMatchObject(UNAVAILABLE);
  loads[0].release();
  await waiting;
  loads[1].release();
  await catchesUp(a);
  expect(a.hash).toBe(hashOf(NONE));
});
