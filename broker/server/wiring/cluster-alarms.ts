/** Collects the alarms about the cluster, the state and the clock. */

import type { Alarm } from '../../common/alarms/alarm.ts';
import { dataIdAdvice } from '../recovery/data-id.ts';
import type { ClusterStatus } from '../status/cluster-status.ts';
import type { BrokerComponents } from './parts.ts';

export function clusterAlarms(
  parts: BrokerComponents,
  cluster: ClusterStatus | undefined,
): (Alarm | string)[] {
  const found: (Alarm | string)[] = [];
  found.push(
    ...(cluster?.warnings() ?? []),
    ...(parts.clusterPolicy?.warnings() ?? []),
    ...(parts.versionSkew?.warnings() ?? []),
  );
  return found;
}

export function stateAlarms(parts: BrokerComponents): (Alarm | string)[] {
  const { enforcement } = parts;
  const found: (Alarm | string)[] = [];
  found.push(...enforcement.warnings(), ...parts.state.warnings());
  const { history, configuration, dataId } = parts;
  // Pinning a directory whose history is missing would lock out the right one.
  found.push(...(history.isAlerting ? history.warnings() : dataIdAdvice(configuration.current, dataId)));

  return found;
}

export async function repairAlarms(parts: BrokerComponents): Promise<(Alarm | string)[]> {
  const repairs = parts.state.repairs?.(() => parts.policy.read(parts.policy.current.hash));
  const found: (Alarm | string)[] = [];
  found.push(...((await repairs?.warnings()) ?? []));
  return found;
}
