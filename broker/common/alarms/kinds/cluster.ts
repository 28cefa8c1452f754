/** Lists the alarms about the cluster, the state and the clock. */

import type { AlarmKinds } from './kind.ts';

export const CLUSTER_ALARMS = {} as const satisfies AlarmKinds;
