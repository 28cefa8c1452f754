/** Collects the alarms about clients' certificates and refused workloads. */

import type { Alarm } from '../../common/alarms/alarm.ts';
import { aboutToExpireAlarms, underExpiredRoots } from '../status/client-certificate-alarms.ts';
import { refusedWorkloadAlarms } from '../status/refused-workloads/alarm.ts';
import { failingRequestAlarms } from './failing-requests.ts';
import type { BrokerComponents } from './parts.ts';

export function clientAlarms(parts: BrokerComponents): Alarm[] {
  const { clientCertificates, refusedWorkloads, renewal, enforcement, tls } = parts;
  const lines = renewal.monitor
    .failing()
    .map(({ workload, renewedAt, notAfter }) => ({ id: workload, notBefore: renewedAt, notAfter }));
  const due = [...clientCertificates.due(), ...lines];
  const rootEnds = tls.bundles.flatMap(({ roots }) => roots.map(({ validToDate }) => validToDate.getTime()));
  return [
    ...underExpiredRoots(clientCertificates.alarms(), due, rootEnds),
    ...aboutToExpireAlarms(due, enforcement.clock.now()),
    ...refusedWorkloadAlarms(refusedWorkloads.lockedOut()),
    ...failingRequestAlarms(parts),
  ];
}
