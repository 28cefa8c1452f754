/** Collects the alarms about the cluster, the state and the clock. */

import type { Alarm } from '../../common/alarms/alarm.ts';
import { dataIdAlarms } from '../recovery/data-id.ts';
import { restoreFreezeAlarms } from '../recovery/restore-freeze.ts';
import type { ClusterStatus } from '../status/cluster-status.ts';
import { isIncidentOpen, rejectedChangeAlarms, removedWriterAlarms } from '../status/member-alarms.ts';
import type { BrokerComponents } from './parts.ts';

export function clusterAlarms(parts: BrokerComponents, cluster: ClusterStatus | undefined): Alarm[] {
  const found = [cluster, parts.clusterPolicy, parts.versionSkew].flatMap((source) => source?.alarms() ?? []);
  return [...found, ...incidentAlarms(parts)];
}

/** Also stores them, because no later check can find them again. */
export function incidentAlarms({ cluster, carried }: BrokerComponents): Alarm[] {
  if (cluster === undefined) return [];
  const found = [...removedWriterAlarms(cluster), ...rejectedChangeAlarms(cluster)];
  return carried.whileOpen('cluster', found, (earlier) => isIncidentOpen(earlier, cluster));
}

export function stateAlarms(parts: BrokerComponents): Alarm[] {
  const { enforcement, state, history, configuration, dataId } = parts;
  // Pinning a directory whose history is missing would lock out the right one.
  const ofData = history.isAlerting ? history.alarms() : dataIdAlarms(configuration.current, dataId);
  return [...enforcement.clock.alarms(), ...restoreFreezeAlarms(parts.freezes), ...state.alarms(), ...ofData];
}

export async function repairAlarms(parts: BrokerComponents): Promise<Alarm[]> {
  const repairs = parts.state.repairs?.(() => parts.policy.read(parts.policy.current.hash));
  return (await repairs?.alarms()) ?? [];
}
