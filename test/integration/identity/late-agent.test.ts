import { expect, onTestFinished, test } from 'vitest';
import { WorkloadApiWatcher } from '../../../broker/identity/bundles/workload-api/parent/agent.ts';
import { roleUsers } from '../../../hsm-adapters/processes/isolation.ts';
import { bundleJson, jwtKey } from '../../fakes/identity/bundles.ts';
import { FakeWorkloadApi } from '../../fakes/identity/workload-api.ts';
import { createTestPki } from '../../fakes/pki.ts';

test('the Workload API watcher is not ready until the SPIFFE agent delivers both the X.509 and JWT bundles', async () => {
  const { rootPem } = await createTestPki({ trustDomain: 'one' });
  const fake = await FakeWorkloadApi.start();
  const refused = Promise.withResolvers<void>();
  const agent = new WorkloadApiWatcher(
    { address: fake.address, trustDomains: ['one'], svid: undefined },
    { user: roleUsers().workloadApi, log: () => undefined, before: undefined, changed: refused.resolve },
  );
  onTestFinished(() => agent.process.stop().then(() => fake.stop()));
  expect(await agent.start(1)).toBe(false);
  await refused.promise;
  expect(agent.cache.problems).toEqual([expect.stringContaining('has no identity')]);
  fake.set({ x509Bundles: { one: rootPem }, jwtBundles: { one: bundleJson([jwtKey('a')]) } });
  expect(await agent.start(30_000)).toBe(true);
  const { roots, jwtAuthorities } = agent.cache.bundle('one')!;
  expect([roots.length, jwtAuthorities.length, agent.cache.problems]).toEqual([1, 1, []]);
});
