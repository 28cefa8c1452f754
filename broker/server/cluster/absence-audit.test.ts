import { expect, test } from 'vitest';
import { FakeLog } from '../../../test/fakes/audit/fake-log.ts';
import { ABSENCE } from '../../../test/fakes/cluster/absences.ts';
import { MemoryCluster, once } from '../../../test/fakes/cluster/memory-cluster.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { portOf } from '../../state/sqlite/port.ts';
import { AbsenceRows } from '../../state/tables/absence-rows.ts';
import { absenceAlarms } from '../status/absence-alarms.ts';
import { auditAbsences } from './absence-audit.ts';

test('the broker that records an absence audits it, and after a restart audits only the end that it missed', async () => {
  await using all = new MemoryCluster(['a']);
  const a = await all.start('a');
  const audit = new FakeLog();
  const absences = portOf(AbsenceRows, a.store);
  const open = () => auditAbsences({ ...a, audit, log: () => undefined });
  {
    await using _ = open();
    await a.cluster.catchUp();
    await absences.begin(['c'], ABSENCE);
    await once(a, () => audit.of('log').length > 0);
  }
  expect(warningsOf(absenceAlarms(a.cluster.absences(), a.cluster.awaited()))).toEqual([
    expect.stringContaining(
      'cluster: c is absent since the database failover at 2026-01-01T00:00:00.000Z: its last freezes and other restrictions may be missing',
    ),
    expect.stringMatching(
      /^cluster: these wait for c: budgets, .*`lastmile cluster go-on --without c --reason '…'`/,
    ),
  ]);
  await absences.end('c', [ABSENCE.epoch], { windows: [], dropped: ['freezes.remove'] });
  await using _ = open();
  await once(a, () => audit.of('log').length > 1);
  expect(audit.of('log')).toMatchObject([
    { operation: 'cluster.absence', detail: { member: 'c', state: 'open' } },
    { operation: 'cluster.absence', detail: { member: 'c', state: 'resent', dropped: ['freezes.remove'] } },
  ]);
  expect(warningsOf(absenceAlarms(a.cluster.absences(), a.cluster.awaited()))).toEqual([]);
});
