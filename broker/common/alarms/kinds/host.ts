/** Lists the alarms about the broker's host, its files and its audit log. */

import type { AlarmKinds } from './kind.ts';

export const HOST_ALARMS = {
  'log-unwritable': {
    severity: 'critical',
    cause: 'The audit log cannot be written, so key use is stopped.',
    ends: 'Repair the disk or free some space.',
  },
} as const satisfies AlarmKinds;
