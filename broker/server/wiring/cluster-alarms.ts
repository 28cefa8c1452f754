/** Collects the alarms about the cluster, the state and the clock. */

import type { Alarm } from '../../common/alarms/alarm.ts';
import { dataIdAlarms } from '../recovery/data-id.ts';
import type { ClusterStatus } from '../status/cluster-status.ts';
import type { BrokerComponents } from './parts.ts';

export function clusterAlarms(parts: BrokerComponents, cluster: ClusterStatus | undefined): Alarm[] {
  return [cluster, parts.clusterPolicy, parts.versionSkew].flatMap((source) => source?.alarms() ?? []);
}

export function stateAlarms(parts: BrokerComponents): Alarm[] {
  const { enforcement, state, history, configuration, dataId } = parts;
  // Pinning a directory whose history is missing would lock out the right one.
  const ofData = history.isAlerting ? history.alarms() : dataIdAlarms(configuration.current, dataId);
  return [...enforcement.clock.alarms(), ...state.alarms(), ...ofData];
}

export async function repairAlarms(parts: BrokerComponents): Promise<Alarm[]> {
  const repairs = parts.state.repairs?.(() => parts.policy.read(parts.policy.current.hash));
  return (await repairs?.alarms()) ?? [];
}
