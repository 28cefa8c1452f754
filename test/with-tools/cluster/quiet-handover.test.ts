import { expect, test } from 'vitest';
import { type ClusterBroker, startCluster } from '../../fakes/cluster/cluster.ts';

async function needingPerson(member: ClusterBroker): Promise<string[]> {
  const { out } = await member.type('status --json');
  return JSON.parse(out).alarms.flatMap(({ id, needsPerson }) => (needsPerson ? [id] : []));
}

test('a live handover raises no alarm at either member', { timeout: 300_000 }, async () => {
  await using cluster = await startCluster({ brokers: 2 });
  const [a, b] = cluster.brokers;
  const isOfCluster = (id: string) => id.startsWith('cluster-');
  await expect
    .poll(async () => (await needingPerson(a)).filter(isOfCluster), { timeout: 60_000 })
    .toEqual([]);
  const standing = new Set(await needingPerson(a));

  let isUpgrading = true;
  const upgraded = b.type('upgrade --reason next').finally(() => {
    isUpgrading = false;
  });
  const seen = new Set<string>();
  while (isUpgrading) for (const id of await needingPerson(a)) seen.add(id);
  expect(await upgraded).toMatchObject({ code: 0 });
  for (const id of await needingPerson(b)) seen.add(id);
  expect([...seen.difference(standing)]).toEqual([]);
});
