/** Collects the alarms about clients' certificates. */

import type { Alarm } from '../../common/alarms/alarm.ts';
import type { BrokerComponents } from './parts.ts';

export function clientAlarms(parts: BrokerComponents): Alarm[] {
  return parts.clientCertificates.alarms();
}
