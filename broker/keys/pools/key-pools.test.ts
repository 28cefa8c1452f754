import { expect, it } from 'vitest';
import { beginAbsence, keyRow, switchedStore } from '../../../test/fakes/cluster/absences.ts';
import { MemoryCluster } from '../../../test/fakes/cluster/memory-cluster.ts';
import { callOf } from '../../state/cluster/call.ts';
import { heldCallFailure } from '../../state/cluster/holds.ts';
import { resendingOf } from '../../state/cluster/lost-calls.ts';
import { Replica } from '../../state/cluster/replica.ts';
import { portOf } from '../../state/sqlite/port.ts';
import { KeyRows } from '../../state/tables/key-rows.ts';
import { type PoolClaim, PoolClaimRows } from '../../state/tables/pool-claim-rows.ts';

const FIRST = 'dns/pool-es256-000001';
const SECOND = 'dns/pool-es256-000002';
const THIRD = 'dns/pool-es256-000003';

const claimOf = (key: string, workload: string, request = ''): PoolClaim => ({
  key,
  state: 'claimed',
  version: 1,
  workload,
  request,
  id: '',
  label: '',
});

it('gives a key to one of three racing members, and one key to a request that is retried at each', async () => {
  await using members = new MemoryCluster();
  const all = await members.startAll();
  const keys = portOf(KeyRows, all[0]?.store ?? expect.unreachable());
  for (const key of [FIRST, SECOND, THIRD, 'dns/pool-es256-000004']) await keys.insert(keyRow(key, 'active'));
  const race = (claim: (i: number) => PoolClaim) =>
    Promise.all(all.map(({ store }, i) => portOf(PoolClaimRows, store).take(claim(i))));

  const won = await race((i) => claimOf(FIRST, `w${i}`));
  const retried = await race((i) => claimOf(`dns/pool-es256-00000${i + 2}`, 'w', 'aa'));

  expect([won.filter(Boolean).length, retried.filter(Boolean).length]).toEqual([1, 1]);
  for (const { cluster, store } of all) {
    await cluster.catchUp();
    expect(new PoolClaimRows(store).find(FIRST)).toEqual(claimOf(FIRST, `w${won.indexOf(true)}`));
  }
});

it("holds claims while a member is absent, and restores that member's claims even after its keys were spent", () => {
  const own = new Replica(switchedStore());
  const cluster = new Replica(switchedStore());
  for (const { store } of [own, cluster])
    for (const key of [FIRST, SECOND]) new KeyRows(store).insert(keyRow(key, 'active'));
  const take = callOf(PoolClaimRows, 'take', claimOf(FIRST, 'w'));
  own.run(take);
  beginAbsence(cluster.store);
  expect(heldCallFailure(cluster.store, take)?.reason).toBe('STATE_UNAVAILABLE');
  const rows = new PoolClaimRows(cluster.store);
  rows.spendUnclaimed();
  for (const call of resendingOf(own.store, [take]).calls) cluster.run(call);
  expect([rows.find(FIRST)?.state, rows.find(SECOND)?.state]).toEqual(['claimed', 'spent']);
  for (const { store } of [own, cluster]) store.close();
});
