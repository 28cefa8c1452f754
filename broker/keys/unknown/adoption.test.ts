import { expect, it } from 'vitest';
import { KeysCluster } from '../../../test/fakes/cluster/keys-cluster.ts';
import { once } from '../../../test/fakes/cluster/memory-cluster.ts';
import { Dismissals } from '../../state/tables/object-dismissals.ts';
import { planAdoption } from './adoption.ts';
import { UnknownVersions } from './unknown-versions.ts';

it('adoptions in any order and dismissals reach the other broker, which cannot adopt a version again', async () => {
  await using all = new KeysCluster();
  const [a, b] = await all.two();
  const { spec, purpose } = await a.create('k', 'A256GCM');
  for (const n of [2, 3, 4]) a.token.place({ spec, purpose, ckaId: String(n).repeat(32), label: `k#${n}` });
  using unknown = new UnknownVersions({ catalog: a.catalog, keys: a.keys });
  const { objects } = await unknown.search([]);
  const late = await planAdoption(b, objects.slice(0, 1), []);
  for (const object of objects.slice(0, 2).reverse()) {
    const { request, replicas } = await planAdoption(a, [object], []);
    await a.administration.adoptUnknown(request, replicas, 'deactivated');
  }
  await new Dismissals(a.store).add(objects[2]!);

  const again = b.administration.adoptUnknown(late.request, late.replicas, 'deactivated');
  await expect(again).rejects.toThrow('k#2 exists already');
  await once(b, () => b.keys.bindings('k#2').length === 1);
  expect(b.states('k')).toEqual(['active', 'deactivated', 'deactivated']);
  expect(objects.map((object) => new Dismissals(b.store).has(object))).toEqual([false, false, true]);
  expect(b.catalog.names()).toEqual(['k']);
});
