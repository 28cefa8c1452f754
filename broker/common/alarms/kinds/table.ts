/** Joins the tables of alarm kinds. */

import { CLUSTER_ALARMS } from './cluster.ts';
import { FEATURE_ALARMS } from './features.ts';
import { HOST_ALARMS } from './host.ts';
import { KEY_ALARMS } from './keys.ts';
import type { AlarmKind } from './kind.ts';
import { POLICY_ALARMS } from './policy.ts';
import { RENEWAL_ALARMS } from './renewal.ts';
import { TOKEN_ALARMS } from './tokens.ts';

const KINDS = {
  ...HOST_ALARMS,
  ...TOKEN_ALARMS,
  ...KEY_ALARMS,
  ...POLICY_ALARMS,
  ...RENEWAL_ALARMS,
  ...FEATURE_ALARMS,
  ...CLUSTER_ALARMS,
};

export type AlarmId = keyof typeof KINDS;
export const ALARM_KINDS: Readonly<Record<AlarmId, AlarmKind>> = KINDS;
