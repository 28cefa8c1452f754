/** Collects the alarms about clients' certificates. */

import type { Alarm } from '../../common/alarms/alarm.ts';
import type { BrokerComponents } from './parts.ts';
import { renewalWarnings } from './renewal.ts';

export function clientAlarms(parts: BrokerComponents): (Alarm | string)[] {
  const found: (Alarm | string)[] = [];
  found.push(...parts.clientCertificates.warnings(), ...renewalWarnings(parts));
  return found;
}
