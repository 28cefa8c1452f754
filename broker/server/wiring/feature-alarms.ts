/** Collects the alarms about optional features. */

import type { Alarm } from '../../common/alarms/alarm.ts';
import { anomalyWarnings } from './anomalies.ts';
import { egressWarnings } from './pages-and-egress.ts';
import type { BrokerComponents } from './parts.ts';

export function featureAlarms(parts: BrokerComponents): (Alarm | string)[] {
  const { pagesAndEgress } = parts;
  const found: (Alarm | string)[] = [];
  found.push(...parts.sinks.warnings(), ...pagesAndEgress.egressReloader.refusals());
  found.push(...parts.reconciling.warnings(), ...anomalyWarnings(parts));
  found.push(...egressWarnings(pagesAndEgress.egress?.status()), ...parts.publication.warnings());
  found.push(...parts.telemetryExporter.warnings());
  return found;
}
