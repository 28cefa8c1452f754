import { hash } from 'node:crypto';
import { mkdtempDisposable } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { MemoryCluster } from '../../../test/fakes/cluster/memory-cluster.ts';
import { scheduleClock } from '../../../test/fakes/key-use/schedule-clock.ts';
import { expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { lineAlarms } from '../../server/status/renewal-alarms.ts';
import { openState } from '../../state/open-state.ts';
import { LifetimeHistory } from './lifetime-history.ts';
import { LineMonitor } from './line-monitor.ts';
import { Successors } from './successors.ts';

const DAY = 86_400_000;
const START = Date.UTC(2030, 0);
const workload = 'spiffe://example.org/app';
const keyOf = (host: string, number = 0) => hash('sha256', `${host} ${number}`);

async function open(replica?) {
  const directory = await mkdtempDisposable(join(tmpdir(), 'lastmile-line-monitor-'));
  const store = replica ?? (await openState(directory.path, () => undefined));
  onTestFinished(() => {
    if (replica === undefined) store.close();
    return directory.remove();
  });
  const world = { day: 0, frozen: '', cutOffs: [], lifetimeMs: 7 * DAY, hasAccess: true };
  const clock = scheduleClock(() => START + world.day * DAY);
  const successors = new Successors(store, clock, () => world.lifetimeMs);
  async function start() {
    const lifetimes = await LifetimeHistory.open(directory.path, expect.unreachable);
    lifetimes.record(world.lifetimeMs, clock.now());
    await lifetimes.close();
    return new LineMonitor({
      settings: () => ({ workloads: [workload], lifetimeMs: world.lifetimeMs }),
      freezes: { isFrozen: (_kind, name) => name === world.frozen, cutOffsOf: () => world.cutOffs },
      hasAccess: () => world.hasAccess,
      store,
      successors,
      lifetimes,
      clock,
    });
  }
  /** Replaces a host's key with this number. */
  function renew(host: string, number = 0) {
    const line = { workload, firstKey: keyOf(host) };
    return successors.bind(line, keyOf(host, number), keyOf(host, number + 1), clock.now() + DAY);
  }
  return { world, store, successors, monitor: await start(), start, renew };
}

it('reports a host that has missed more than a weekend, until it renews', async () => {
  const { world, monitor, renew } = await open();
  await renew('a');
  world.day = 4;
  expect(monitor.failing()).toEqual([]);
  world.day = 5;
  expect(monitor.failing()).toMatchObject([{ state: 'stopped', notAfter: START + 7 * DAY }]);
  await renew('a', 1);
  expect(monitor.failing()).toEqual([]);
});

it("dates a line by a late retry, whose certificate has a full lifetime, and ends the line's dismissal", async () => {
  const { world, successors, monitor, renew } = await open();
  await renew('a');
  await renew('b');
  world.day = 5;
  await monitor.dismiss(monitor.failing());
  await renew('a');
  expect(monitor.all()).toMatchObject([
    { firstKey: keyOf('a'), state: 'renewing', notAfter: START + 12 * DAY },
    { firstKey: keyOf('b'), state: 'dismissed', notAfter: START + 7 * DAY },
  ]);
  // A copy of the superseded certificate is still judged from the first attempt.
  expect([...successors.historyOf({ workload, firstKey: keyOf('a') }).values()]).toEqual([
    { newKey: keyOf('a', 1), at: START },
  ]);
});

it('counts a burst of retries once', async () => {
  const { world, monitor, renew } = await open();
  for (const day of [0, 5]) {
    for (let minute = 0; minute < 4; minute += 1) {
      world.day = day + minute / 1440;
      expect(await renew('a')).toHaveLength(day === 5 && minute === 0 ? 2 : 1);
    }
  }
  expect(monitor.all()).toMatchObject([{ state: 'renewing', renewedAt: START + 5 * DAY }]);
});

it('reports a host that only ever retries, and stores few of its retries', async () => {
  const { world, monitor, renew } = await open();
  const rows = [];
  for (; world.day <= 5; world.day += 1) rows.push((await renew('a')).length);
  expect(rows).toEqual([1, 2, 2, 2, 1, 1]);
  expect(monitor.failing()).toMatchObject([{ state: 'stopped', renewedAt: START }]);
  await renew('a', 1);
  world.day += 2;
  await renew('a', 1);
  expect(monitor.all()).toMatchObject([{ state: 'renewing', renewedAt: START + world.day * DAY }]);
});

it.each([
  ['its first key is frozen', { frozen: keyOf('a') }],
  ['its last key is frozen', { frozen: keyOf('a', 1) }],
  ['its workload is frozen', { frozen: workload }],
  ['it is cut off', { cutOffs: [{ time: new Date(START + DAY).toISOString(), admitted: [] }] }],
  ['its workload loses its access', { hasAccess: false }],
])('reports an expired line until %s', async (_, change) => {
  const { world, monitor, renew } = await open();
  await renew('a');
  world.day = 8;
  expect(monitor.failing()).toMatchObject([{ state: 'expired' }]);
  Object.assign(world, change);
  expect([monitor.failing(), monitor.all()]).toEqual([[], []]);
});

it.each([
  ['', 0],
  [', even if a restore lost its first renewal', 1],
])('reports an expired line after pruning and beside a new host%s', async (_, first) => {
  const { world, successors, start, renew } = await open();
  for (; world.day < 3; world.day += 1) await renew('a', first + world.day);
  world.day = 400;
  await renew('b');
  expect(successors.historyOf({ workload, firstKey: keyOf('a') }).size).toBe(1);
  expect((await start()).failing()).toMatchObject([
    { firstKey: keyOf('a'), state: 'expired', mayBeLater: true },
  ]);
});

it('dates each certificate by the lifetime that it was issued with', async () => {
  const { world, start, renew } = await open();
  await renew('a');
  Object.assign(world, { day: 8, lifetimeMs: 30 * DAY });
  const monitor = await start();
  await renew('b');
  expect(monitor.all()).toMatchObject([
    { state: 'expired', notAfter: START + 7 * DAY },
    { state: 'renewing', notAfter: START + 38 * DAY },
  ]);
});

it('dismisses one stop of one line, even after pruning', async () => {
  const { world, monitor, renew } = await open();
  for (; world.day < 2; world.day += 1) for (const host of 'ab') await renew(host, world.day);
  world.day = 6;
  await monitor.dismiss(monitor.failing());
  expect(monitor.failing()).toEqual([]);
  await renew('a', 2);
  world.day = 11;
  expect(monitor.failing()).toMatchObject([{ firstKey: keyOf('a') }]);
  monitor.pruneDismissals();
  await monitor.close();
  world.day = 400;
  await renew('c');
  expect(monitor.failing()).toMatchObject([{ firstKey: keyOf('a') }]);
});

it('counts a line as replaced only once the key that was issued for it has renewed', async () => {
  const { world, monitor, renew } = await open();
  await renew('a');
  world.day = 8;
  await monitor.dismiss([{ ...monitor.failing()[0], replacedBy: keyOf('c') }]);
  await renew('b');
  expect(monitor.failing()).toHaveLength(1);
  await renew('c');
  expect(monitor.failing()).toEqual([]);
});

it.each(['renews', 'is frozen'])(
  'has the table of dismissals only from a dismissal until the line %s',
  async (event) => {
    const { world, store, monitor, renew } = await open();
    await renew('a');
    world.day = 5;
    expect(store.firstUseTables()).toEqual([]);
    await monitor.dismiss(monitor.failing());
    expect(store.firstUseTables()).toEqual(['renewal_dismissal']);
    if (event === 'renews') await renew('a', 1);
    else world.frozen = keyOf('a');
    monitor.pruneDismissals();
    await monitor.close();
    expect(store.firstUseTables()).toEqual([]);
  },
);

it('does not read a healthy workload for each refresh of the metrics', async () => {
  const { successors, monitor, renew } = await open();
  await renew('a');
  const read = vi.spyOn(successors, 'linesOf');
  for (let round = 0; round < 3; round += 1) monitor.failing();
  expect(read).toHaveBeenCalledOnce();
});

it('names every stopped line in a few alarms', async () => {
  const { world, monitor, renew } = await open();
  for (const host of 'abcdefgh') await renew(host);
  world.day = 5;
  const alarms = lineAlarms(monitor.failing());
  const { about } = await expectAlarm('renewal-stopped', alarms);
  expect(new Set(alarms.flatMap((one) => one.about)).size).toBe(1 + 8);
  expect(alarms[0].summary).toBe(
    `a host of ${workload} has stopped renewing, and its certificate expires 2030-01-08T00:00:00.000Z`,
  );
  expect(warningsOf(alarms)[0]).toContain(`lastmile freeze credential ${about[1]} --reason '…'`);
  expect(alarms.slice(5)).toMatchObject([{ summary: 'hosts that have stopped renewing: 8 in all' }]);
});

it('gives every member the same verdict, also after a dismissal', async () => {
  await using all = new MemoryCluster(['a', 'b']);
  const [a, b] = await all.startAll();
  const here = await open(a.store);
  const there = await open(b.store);
  await here.renew('a');
  here.world.day = 1;
  await here.renew('a');
  await b.cluster.catchUp();
  for (const { world } of [here, there]) world.day = 8;
  const expired = there.monitor.failing();
  expect(expired).toMatchObject([{ state: 'expired', renewedAt: START + DAY }]);

  await here.monitor.dismiss(expired);
  await b.cluster.catchUp();
  expect(there.monitor.failing()).toEqual([]);
  await here.monitor.undoDismissals(expired);
  await b.cluster.catchUp();
  expect(there.monitor.failing()).toEqual(expired);
});
