/** Lists the alarms about the life cycle of keys. */

import type { AlarmKinds } from './kind.ts';

export const KEY_ALARMS = {} as const satisfies AlarmKinds;
