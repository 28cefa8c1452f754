/** Lists the alarms about tokens and the replicas on them. */

import type { AlarmKinds } from './kind.ts';

export const TOKEN_ALARMS = {} as const satisfies AlarmKinds;
