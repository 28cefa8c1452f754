/** Lists the alarms about the policy, budgets and approvals. */

import type { AlarmKinds } from './kind.ts';

export const POLICY_ALARMS = {} as const satisfies AlarmKinds;
