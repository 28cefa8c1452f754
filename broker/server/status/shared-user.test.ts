import { expect, it } from 'vitest';
import { expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { metricsFileAlarms, sharedUserAlarm } from './shared-user.ts';

it.each([
  ['shared', [undefined], 'return-to-separate-users'],
  ['auto', [undefined], 'process-isolation'],
  ['users', [{ uid: 7 }, { uid: 7 }], 'the-user-of-a-token-worker'],
])('gives the remedy for a shared user in the mode %s', async (mode, workers, anchor) => {
  const { remedy } = await expectAlarm('shared-user', [sharedUserAlarm({ isolation: { mode } }, workers)]);
  expect(remedy[0].page).toContain(anchor);
});

it('names the grant that the metrics file needs', async () => {
  const places = [{ kind: 'metrics', key: 'telemetry.metrics_file', path: '/a b/m.prom' }];
  const alarms = metricsFileAlarms({ isolation: { mode: 'shared', user: { uid: 7 } }, places }, () => true);
  expect((await expectAlarm('metrics-file-denied', alarms)).remedy[0].note).toContain(
    "setfacl -m u:7:rwx '/a b'",
  );
});
