import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { FakePauses } from '../../../test/fakes/runner/fake-pauses.ts';
import { alarm } from '../../common/alarms/alarm.ts';
import { AlarmCollector } from './alarm-collector.ts';

const FAULT = alarm('log-unwritable', { summary: 'full', remedy: [{ page: 'docs/runbooks/disk-full.md' }] });
const KEPT = ['log-unwritable', 'alarm-check-failed'];
const idsOf = (alarms) => alarms.map(({ id }) => id);

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

function setUp() {
  const quick = vi.fn(() => []);
  const slow = vi.fn(async () => []);
  const local = vi.fn(() => []);
  const load = vi.fn(async () => undefined);
  const version = vi.fn(() => 'one');
  const collector = new AlarmCollector({
    quick: { tokens: quick },
    slow: { disks: slow },
    local: { 'the installation': local },
    loading: { findings: load },
    version,
    accept: (alarms) => alarms,
    steadyNow: () => performance.now(),
  });
  return { quick, slow, local, load, version, collector };
}

async function idsAfter(milliseconds, asking) {
  await vi.advanceTimersByTimeAsync(milliseconds);
  return idsOf(await asking);
}

it.each(['quick', 'slow'])(
  'keeps the alarms of a %s source that throws, until it answers again',
  async (kind) => {
    const { collector, [kind]: source } = setUp();
    source.mockReturnValueOnce([FAULT]).mockImplementationOnce(() => {
      throw new Error('EIO');
    });
    await collector.current(1000);
    const found = await collector.current(1000);
    expect(idsOf(found)).toEqual(KEPT);
    expect((await expectAlarm('alarm-check-failed', found)).summary).toContain('EIO');
    expect(await collector.current(1000)).toEqual([]);
  },
);

it('reads a slow source for scrapes only every 30 seconds, or after a change of policy', async () => {
  const { collector, slow, version } = setUp();
  for (let scrape = 0; scrape < 7; scrape++) await idsAfter(5000, collector.recent());
  expect(slow).toHaveBeenCalledTimes(2);
  version.mockReturnValue('two');
  slow.mockResolvedValue([FAULT]);
  expect(await collector.recent()).toEqual([FAULT]);
});

it('reads the slow sources again when a quick one raises an alarm, whose cause they may know', async () => {
  const { collector, quick, slow } = setUp();
  await collector.recent();
  quick.mockReturnValue([FAULT]);
  await collector.recent();
  await collector.recent();
  expect(slow).toHaveBeenCalledTimes(2);
});

it('gives the next scrape what `status` has just shown', async () => {
  const { collector, slow } = setUp();
  await collector.recent();
  slow.mockResolvedValue([FAULT]);
  expect(await collector.current(1000)).toEqual([FAULT]);
  expect(await collector.recent()).toEqual([FAULT]);
});

it.each(['current', 'recent'])(
  '`%s` reports a source that hangs, and starts no second read',
  async (method) => {
    const { collector, slow } = setUp();
    const hung = Promise.withResolvers();
    slow.mockResolvedValueOnce([FAULT]).mockReturnValueOnce(hung.promise);
    await idsAfter(30_000, collector.recent());
    expect(await idsAfter(20_000, collector.recent())).toEqual([FAULT.id]);
    expect(await idsAfter(1000, collector[method](1000))).toEqual(KEPT);
    expect(slow).toHaveBeenCalledTimes(2);
    hung.resolve([]);
    expect(await collector.current(1000)).toEqual([]);
  },
);

it('does not take a pause of the process for a read that hangs', async () => {
  vi.useRealTimers();
  using pauses = new FakePauses();
  const { collector, slow } = setUp();
  slow.mockResolvedValueOnce([]).mockReturnValue(Promise.withResolvers().promise);
  await idsAfter(30_000, collector.recent());
  await idsAfter(1000, collector.recent());
  pauses.pause(60_000);
  expect(await idsAfter(20_000, collector.recent())).toEqual([]);
  expect(await idsAfter(0, collector.recent())).toEqual(['alarm-check-failed']);
});

it('does not take a source that has never answered for healthy', async () => {
  const { collector, slow } = setUp();
  slow.mockReturnValue(Promise.withResolvers().promise);
  expect(await idsAfter(1000, collector.recent())).toEqual(['alarm-check-failed']);
});

it('does not answer `status` from a read that began before it', async () => {
  const { collector, slow } = setUp();
  const early = Promise.withResolvers();
  slow.mockReturnValueOnce(early.promise).mockResolvedValue([FAULT]);
  await idsAfter(1000, collector.recent());
  const asked = [collector.current(1000), collector.current(1000)];
  early.resolve([]);
  expect(await Promise.all(asked)).toEqual([[FAULT], [FAULT]]);
  expect(slow).toHaveBeenCalledTimes(2);
});

it('answers `status` only once the earlier findings are loaded, or says that they are not', async () => {
  const { collector, quick, load } = setUp();
  const loading = Promise.withResolvers();
  load.mockReturnValue(loading.promise);
  expect(await idsAfter(1000, collector.current(1000))).toEqual(['alarm-check-failed']);
  const asked = collector.current(1000);
  await vi.advanceTimersByTimeAsync(500);
  quick.mockReturnValue([FAULT]);
  loading.resolve();
  expect(await asked).toEqual([FAULT]);
});

it('reads local files for each `status` and the banner, but not for each scrape', async () => {
  const { collector, local } = setUp();
  for (let scrape = 0; scrape < 5; scrape++) await idsAfter(5000, collector.recent());
  expect(local).toHaveBeenCalledOnce();
  local.mockReturnValue([FAULT]);
  expect([collector.immediate(), await collector.current(1000)]).toEqual([[FAULT], [FAULT]]);
});

it('gives two metrics of one scrape the same answer from one read', async () => {
  const { collector, slow } = setUp();
  slow.mockImplementation(() => new Promise((resolve) => setTimeout(resolve, 100, [FAULT])));
  const asked = Promise.all([collector.recentOf('disks'), collector.recent()]);
  await vi.advanceTimersByTimeAsync(100);
  expect(await asked).toEqual([[FAULT], [FAULT]]);
  expect(slow).toHaveBeenCalledOnce();
});

it('ends a lingering effect with its cause, and raises it again at its next sign', () => {
  const { quick, collector } = setUp();
  const follows = [{ ids: [FAULT.id] }];
  const refused = (seenAt) => ({ ...alarm('workloads-refused', { ...FAULT, follows }), seenAt });
  const idsWith = (...alarms) => {
    quick.mockReturnValue(alarms);
    return idsOf(collector.immediate());
  };
  expect(idsWith(refused(1))).toEqual(['workloads-refused']);
  expect(idsWith(FAULT, refused(2))).toEqual([FAULT.id, 'workloads-refused']);
  expect(idsWith(refused(3))).toEqual([]);
  // The workload that was refused last has been served.
  expect(idsWith(refused(2))).toEqual([]);
  expect(idsWith(refused(4))).toEqual(['workloads-refused']);
  idsWith(FAULT, refused(5));
  idsWith();
  expect(idsWith(refused(6))).toEqual(['workloads-refused']);
});
