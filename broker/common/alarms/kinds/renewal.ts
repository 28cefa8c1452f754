/** Lists the alarms about clients' certificates and their renewal. */

import type { AlarmKinds } from './kind.ts';

export const RENEWAL_ALARMS = {} as const satisfies AlarmKinds;
