import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { KeyUseFixture } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { countReplicaShortages, replicaAlarms } from '../../server/status/replica-alarms.ts';
import { notServingReasons } from '../../server/status/serving.ts';
import { WorkloadKeys } from './workload-keys.ts';

let fixture: KeyUseFixture;
let workloadKeys: WorkloadKeys;
beforeEach(async () => {
  fixture = new KeyUseFixture(['one']);
  workloadKeys = new WorkloadKeys(fixture.catalog, fixture.keys, fixture.pool.fitness);
  await fixture.create('lastmile/log', 'Ed25519');
});
afterEach(() => fixture.close());

const lose = ({ id }) => fixture.keys.revoke(fixture.keys.bindings(id)[0], id, 'the object is gone');

function reasons() {
  void workloadKeys.search();
  const { tokens } = fixture;
  return notServingReasons({
    tokens,
    isTokenFrozen: () => false,
    hasNoUsableKey: workloadKeys.areAllUnusable,
  });
}

it('stays ready without keys, with a frozen key, and after the loss of some keys', async () => {
  expect(reasons()).toEqual([]);
  const lost = await fixture.create('app/lost', 'ES256');
  await fixture.create('app/frozen', 'ES256');
  fixture.freezes.put({ kind: 'key', subject: 'app/frozen', reason: 'r', by: 'b', since: 's' });
  lose(lost);
  expect(reasons()).toEqual([]);
});

it('is not ready with only the log key left, and is ready again without another search', async () => {
  const version = await fixture.create('app/lost', 'ES256');
  lose(version);
  expect(reasons()).toEqual(["no token can use any of the workloads' keys"]);

  const scan = vi.spyOn(fixture.catalog, 'all');
  expect(workloadKeys.areAllUnusable).toBe(true);
  await fixture.keys.selfTestNow(version, version.objects[0]);
  expect(workloadKeys.areAllUnusable).toBe(false);
  expect(scan).not.toHaveBeenCalled();
});

it('finds that the idle keys are gone too, once a request has missed one key', async () => {
  const versions = [];
  for (const name of ['app/busy', 'app/idle', 'app/forgotten'])
    versions.push(await fixture.create(name, 'ES256'));
  for (const { objects } of versions) fixture.token.remove(objects[0].ckaId);
  lose(versions[0]);
  await workloadKeys.search();
  expect(workloadKeys.areAllUnusable).toBe(true);
});

it.each(['app/earlier', 'app/busy'])(
  'finds that the idle keys are gone, although an earlier loss of %s has ended since the last search',
  async (name) => {
    const versions = [];
    for (const key of ['app/busy', 'app/earlier', 'app/idle'])
      versions.push(await fixture.create(key, 'ES256'));
    const earlier = fixture.catalog.find(name, 1);
    lose(earlier);
    await workloadKeys.search();
    await fixture.keys.selfTestNow(earlier, earlier.objects[0]);

    for (const { objects } of versions) fixture.token.remove(objects[0].ckaId);
    lose(versions[0]);
    await workloadKeys.search();
    expect(workloadKeys.areAllUnusable).toBe(true);
  },
);

it('finds that the idle keys are gone, although a login with a loss has ended since the last search', async () => {
  const versions = [];
  for (const key of ['app/busy', 'app/idle']) versions.push(await fixture.create(key, 'ES256'));
  lose(versions[0]);
  await workloadKeys.search();
  fixture.token.login();
  await fixture.keys.testRemaining(fixture.token);
  expect(fixture.keys.bindings(versions[0].id)).toHaveLength(1);

  for (const { objects } of versions) fixture.token.remove(objects[0].ckaId);
  lose(versions[0]);
  await workloadKeys.search();
  expect(workloadKeys.areAllUnusable).toBe(true);
});

it('tests no other key when a lost key fails its retest', async () => {
  const lost = await fixture.create('app/lost', 'ES256');
  await fixture.create('app/idle', 'ES256');
  fixture.token.remove(lost.objects[0].ckaId);
  lose(lost);
  await workloadKeys.search();
  await fixture.keys.selfTestNow(lost, lost.objects[0]).catch(() => undefined);
  const before = fixture.token.count('bind');
  await workloadKeys.search();
  expect(fixture.token.count('bind')).toBe(before);
});

it('tests one other key after a loss, and none before it or at later searches', async () => {
  const lost = await fixture.create('app/lost', 'ES256');
  for (const name of ['app/idle', 'app/forgotten']) await fixture.create(name, 'ES256');
  const before = fixture.token.count('bind');
  await workloadKeys.search();
  expect(fixture.token.count('bind')).toBe(before);

  lose(lost);
  await workloadKeys.search();
  await workloadKeys.search();
  expect(fixture.token.count('bind')).toBe(before + 1);
  expect(workloadKeys.areAllUnusable).toBe(false);
});

it('gives readiness, the alarm and the metric one verdict on an operation that fails everywhere', async () => {
  const version = await fixture.create('app/jwt', 'ES256');
  fixture.token.fault = () => ({
    reason: 'OPERATION_UNSUPPORTED',
    performed: 'no',
    ckr: 'CKR_MECHANISM_INVALID',
  });
  const operation = { version, call: 'sign', algorithm: 'ES256' };
  await fixture.pool.marks.testNow(fixture.keys.bindings(version.id)[0], operation, Infinity);

  expect(await expectAlarm('key-unusable', replicaAlarms(fixture))).toMatchObject({
    severity: 'critical',
    about: ['app/jwt@1'],
  });
  expect(countReplicaShortages(fixture).unusable).toBe(1);
  expect(reasons()).toHaveLength(1);
});
