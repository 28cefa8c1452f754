import { expect, it, vi } from 'vitest';
import { AgedLog } from '../../../test/fakes/audit/aged-log.ts';
import { AuditLogFixture, draftOf } from '../../../test/fakes/audit/audit-log-fixture.ts';
import { expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { FakePauses } from '../../../test/fakes/runner/fake-pauses.ts';
import { SlowDiskWatch } from './slow-disk.ts';

function disk() {
  const audit = { writingMs: 0, failure: undefined };
  const log = vi.fn();
  const watch = new SlowDiskWatch(audit, log);
  /** Writes without a pause, and samples once a second. */
  const write = (writeMs: number, seconds: number) => {
    for (let second = 0; second < seconds; second++) {
      audit.writingMs = (second * 1000 + 500) % writeMs;
      watch.sample();
    }
  };
  return { audit, log, watch, write };
}

it.each([2500, 4000, 7000])('writes of %i ms raise one lasting alarm, which quick writes end', async (ms) => {
  const { log, watch, write } = disk();
  write(ms, 60);
  expect(await expectAlarm('log-unwritable', watch.alarms())).toMatchObject({ severity: 'critical' });
  write(ms, 600);
  expect(log.mock.calls.map(([level]) => level)).toEqual(['error']);
  write(10, 30);
  expect(watch.alarms()).toEqual([]);
});

it('writes of a second, and one stall of five seconds, raise nothing', () => {
  const { log, write } = disk();
  write(1000, 600);
  write(5000, 5);
  expect(log).not.toHaveBeenCalled();
});

it('leaves the alarm to a write that has timed out', () => {
  const { audit, watch, write } = disk();
  write(7000, 60);
  audit.failure = new Error('its storage is not responding');
  expect(watch.alarms()).toEqual([]);
});

it('the audit log reports the age of a write only while that write runs', async () => {
  const aged = new AgedLog();
  const log = await aged.open();
  const { reached, release } = aged.storage.holdSyncs();
  const appended = log.append(draftOf('spiffe://example.org/orders'));
  await reached;
  expect(log.writingMs).toBeGreaterThan(0);
  release();
  await appended;
  expect(log.writingMs).toBe(0);
  await aged.close();
});

it('a pause of the process neither ages a write nor makes it time out', async () => {
  const fixture = new AuditLogFixture();
  const log = await fixture.open();
  const { reached, release } = fixture.storage.holdSyncs();
  {
    using host = new FakePauses();
    const outcome = log.append(draftOf('spiffe://example.org/orders')).catch(({ reason }) => reason);
    await reached;
    host.pause(60_000);
    await fixture.clock.advance(6000);
    expect(log.writingMs).toBeLessThan(1000);
    expect(log.failure).toBeUndefined();
    await fixture.clock.advance(6000);
    expect(await outcome).toBe('AUDIT_UNAVAILABLE');
  }
  release();
  await fixture.close();
});
