import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { MemoryCluster } from '../../../test/fakes/cluster/memory-cluster.ts';
import { expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { openAuditLog } from '../../audit/sequencer.ts';
import { FileStorage } from '../../audit/write/file-storage.ts';
import { statePath } from '../../common/state-files/names.ts';
import type { Arrival } from '../../state/cluster/cluster.ts';
import { assignDataId, dataIdAlarms, readDataId } from '../recovery/data-id.ts';
import { readHistory } from '../recovery/missing-history.ts';
import { checkArrival, dataIdChanges, markIfNew, requirePinnedData } from './missing-data.ts';

async function emptyBroker(dataId?: string) {
  const state = mkdtempSync(join(tmpdir(), 'lastmile-pinned-'));
  onTestFinished(() => rmSync(state, { recursive: true }));
  await markIfNew(state);
  const audit = await openAuditLog({
    storage: new FileStorage(state),
    origin: 'example.org/log',
    indexPath: join(state, 'index.db'),
  });
  onTestFinished(() => audit.close());
  return {
    state,
    audit,
    hook: { onArrival: (arrival: Arrival) => checkArrival({ state, dataId }, audit, arrival) },
  };
}

it('refuses a directory without an ID, or with another than the pinned one', async () => {
  const { state } = await emptyBroker();
  expect(() => requirePinnedData({ state, dataId: 'pinned' })).toThrow('has no ID');
  const dataId = await assignDataId({ state });
  expect(() => requirePinnedData({ state, dataId: 'pinned' })).toThrow(dataId);
  requirePinnedData({ state, dataId });
});

it('lets a pinned broker without data join under a new origin, but not found a cluster or return to one', async () => {
  await using cluster = new MemoryCluster(['a', 'b']);
  const lost = await emptyBroker('pinned');
  await expect(cluster.start('a', lost.hook)).rejects.toThrow('data is missing');
  await cluster.start('a');
  const joiner = await emptyBroker('pinned');
  await cluster.stop(await cluster.start('b', joiner.hook));
  expect(readDataId(joiner.state)).toBe('pinned');
  expect(existsSync(statePath(joiner.state, 'newStateMarker'))).toBe(false);
  expect(await readHistory(joiner.audit)).toBeUndefined();
  await expect(cluster.start('b', lost.hook)).rejects.toThrow('data is missing');

  const unpinned = await emptyBroker();
  await cluster.start('b', unpinned.hook);
  expect(await readHistory(unpinned.audit)).toMatchObject({ history: 'missing', onlyLog: true });
});

it('lets a member that shares lastmile.yaml found and join, but not return without its data', async () => {
  await using cluster = new MemoryCluster(['a', 'b']);
  const shared = { cluster: {} as never, audit: { originFile: '/run/member/origin' } };
  const start = async (name: string) => {
    const { state, audit } = await emptyBroker();
    return cluster.start(name, {
      onArrival: (arrival) => checkArrival({ state, ...shared }, audit, arrival),
    });
  };
  await start('a');
  await cluster.stop(await start('b'));
  await expect(start('b')).rejects.toThrow('data is missing: the cluster already knows');
  expect(dataIdAlarms({ profile: 'production', ...shared }, 'own')).toEqual([]);
});

it.each([
  ['own', 0],
  [undefined, 0],
  ['other', 1],
])('a reload with data_id %s has %i objections', async (dataId, count) => {
  expect(await dataIdChanges('own').objections?.({ dataId } as never)).toHaveLength(count);
});

it('advises the setting only to an unpinned production broker', async () => {
  const alarms = dataIdAlarms({ profile: 'production' }, 'own');
  const { remedy } = await expectAlarm('data-id-unset', alarms);
  expect(remedy[0].note).toContain('data_id: "own"');
  expect(dataIdAlarms({ profile: 'production', dataId: 'own' }, 'own')).toEqual([]);
  expect(dataIdAlarms({ profile: 'development' }, 'own')).toEqual([]);
});
