/** Lists the alarms about anomaly detection, reconciliation, egress, certificates and publication. */

import type { AlarmKinds } from './kind.ts';

export const FEATURE_ALARMS = {} as const satisfies AlarmKinds;
