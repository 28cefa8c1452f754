/** Lists everything that raises alarms. */

import type { Alarm } from '../../common/alarms/alarm.ts';
import type { ClusterStatus } from '../status/cluster-status.ts';
import { clientAlarms } from './client-alarms.ts';
import { clusterAlarms, repairAlarms, stateAlarms } from './cluster-alarms.ts';
import { featureAlarms } from './features.ts';
import { diskAlarms, fileAlarms, hostAlarms, witnessAlarms } from './host-alarms.ts';
import { keyAlarms } from './key-alarms.ts';
import type { BrokerComponents } from './parts.ts';
import { budgetAlarms, policyAlarms, ruleAlarms } from './policy-alarms.ts';
import { custodyAlarms, tokenAlarms } from './token-alarms.ts';

type Found = readonly (Alarm | string)[];

/** These answer from memory. */
export const ALARM_SOURCES: readonly ((
  parts: BrokerComponents,
  cluster: ClusterStatus | undefined,
) => Found)[] = [
  clusterAlarms,
  hostAlarms,
  clientAlarms,
  tokenAlarms,
  featureAlarms,
  custodyAlarms,
  stateAlarms,
  keyAlarms,
  policyAlarms,
  witnessAlarms,
];

/** These read a disk or the state. */
export const SLOW_ALARM_SOURCES: readonly ((parts: BrokerComponents) => Promise<Found>)[] = [
  diskAlarms,
  repairAlarms,
  fileAlarms,
  ruleAlarms,
  budgetAlarms,
];
