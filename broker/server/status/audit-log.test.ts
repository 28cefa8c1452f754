import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { AgedLog, DAY_MS } from '../../../test/fakes/audit/aged-log.ts';
import { draftOf } from '../../../test/fakes/audit/audit-log-fixture.ts';
import { expectAlarm, expectRemedy } from '../../../test/fakes/monitoring/alarms.ts';
import type { Sequencer } from '../../audit/sequencer.ts';
import { logWriteAlarms, retentionAlarms } from './audit-log.ts';

const SOON = { timeout: 30_000 };

let aged: AgedLog;
let log: Sequencer;
const alarms = () => [...logWriteAlarms(log), ...retentionAlarms(log.retention, 1000)];

async function pass(ms: number): Promise<void> {
  for (let left = ms; left > 0; left -= 100) {
    aged.clock.advance(Math.min(100, left));
    await new Promise(setImmediate);
  }
}

async function firstRound(holds = {}): Promise<void> {
  log.retention.start(async () => holds);
  expect(log.retention.isChecked).toBe(false);
  await pass(60_000);
  await expect.poll(() => pass(100).then(alarms), SOON).not.toEqual([]);
  expect(log.retention.isChecked).toBe(true);
}

const expectPruned = () => expect.poll(() => pass(500).then(() => log.reader.prunedBefore), SOON).toBe(256);

beforeEach(async () => {
  aged = new AgedLog();
  log = await aged.open();
  log.retention.configure({ keepMs: 7 * DAY_MS, archive: aged.archive });
  await aged.age(log);
});
afterEach(() => aged.close());

it('resumes archiving within seconds once the log key is back, and adds no entries while it waits', async () => {
  log.setSigner({ ...aged.signer, sign: () => Promise.reject(new Error('away')) });
  await firstRound();
  const { size } = log;
  await pass(60_000);
  expect(log.size).toBe(size);
  expect(alarms()).toMatchObject([
    { summary: expect.stringContaining('the token with the log key is unavailable') },
  ]);
  const { remedy } = await expectAlarm(
    'retention-awaits-checkpoint',
    retentionAlarms(log.retention, undefined),
  );
  expect(remedy.some((step) => 'untilMs' in step)).toBe(false);
  log.setSigner(aged.signer);
  await expectRemedy('retention-awaits-checkpoint', alarms, async ({ remedy: [{ untilMs }] }) => {
    expect(untilMs - aged.clock.now()).toBeLessThan(20_000);
    await log.publish();
    await pass(untilMs - aged.clock.now());
  });
  await expectPruned();
});

it('resumes archiving within seconds once a sink has caught up', async () => {
  const holds = { 'a sink': 255 };
  await firstRound(holds);
  await pass(20_000);
  await expectRemedy('retention-held', alarms, () => {
    holds['a sink'] = 256;
    return pass(5000);
  });
  await expectPruned();
});

it('keeps the alarm of a failing archive during the next round, and retries on request', async () => {
  const seen: number[] = [];
  const rename = aged.archive.rename.bind(aged.archive);
  const broken = vi.spyOn(aged.archive, 'rename').mockImplementation((from, to) => {
    if (!to.includes('entries')) return rename(from, to);
    seen.push(alarms().length);
    return Promise.reject(new Error('read-only'));
  });
  await firstRound();
  await log.retention.run();
  expect(seen).toEqual([0, 1]);
  await expectRemedy('retention-failed', alarms, () => {
    broken.mockRestore();
    log.retention.retry();
    return expectPruned();
  });
});

it('says until when an entry from the future raises its alarm', async () => {
  aged.clock.jump(-400 * DAY_MS);
  await firstRound();
  await expectRemedy('retention-misdated-entry', alarms, ({ remedy: [, { untilMs }] }) => {
    aged.clock.jump(untilMs - aged.clock.now() - 601_000);
    return pass(601_000);
  });
});

it('reports a checkpoint that cannot be written', async () => {
  const broken = vi.spyOn(aged.storage, 'rename').mockRejectedValue(new Error('no inodes'));
  await log.append(draftOf('app'));
  await expect(log.publish()).rejects.toThrow();
  await expectRemedy('checkpoint-unwritable', alarms, () => {
    broken.mockRestore();
    return log.publish();
  });
});

it('ends that alarm within seconds of the repair, even if checkpoints are an hour apart', async () => {
  log.setLimits({ publishIntervalMs: 3_600_000 });
  const broken = vi.spyOn(aged.storage, 'rename').mockRejectedValue(new Error('no inodes'));
  await log.append(draftOf('app'));
  const failing = expect(log.publish()).rejects.toThrow();
  // This entry schedules the next regular publication.
  await log.append(draftOf('app'));
  await failing;
  await expectAlarm('checkpoint-unwritable', alarms());
  broken.mockRestore();
  await pass(1000);
  await expect.poll(alarms, SOON).toEqual([]);
});

it('gives an inconsistent log another remedy than a full disk', async () => {
  log.halt('a file was changed');
  await expectAlarm('log-inconsistent', alarms());
});
