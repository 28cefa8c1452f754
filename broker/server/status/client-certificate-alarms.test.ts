import { expect, it } from 'vitest';
import { expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { incidentsOf, withCauses } from '../../common/alarms/causes.ts';
import { aboutToExpireAlarms, dueClientAlarms } from './client-certificate-alarms.ts';

const DUE = [{ id: 'spiffe://example.org/a', notBefore: 0, notAfter: 1000 }];

it.each([
  [900, 'warning client-certificate-expiring'],
  [901, 'critical client-certificate-expiring'],
  [1001, 'critical client-certificate-expired'],
])('gives one page for a certificate at %d of 1,000 ms: %s', (now, page) => {
  const alarms = withCauses([...dueClientAlarms(DUE, now), ...aboutToExpireAlarms(DUE, now)]);
  expect(incidentsOf(alarms).map(({ severity, cause }) => `${severity} ${cause.id}`)).toEqual([page]);
});

it('names the clients whose certificates are about to expire', async () => {
  const { about } = await expectAlarm('client-certificate-about-to-expire', aboutToExpireAlarms(DUE, 950));
  expect(about).toEqual([DUE[0].id]);
});
