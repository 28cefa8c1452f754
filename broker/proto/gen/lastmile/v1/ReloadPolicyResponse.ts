// Original file: broker/proto/lastmile/v1/admin.proto

import type { LogPosition as _lastmile_v1_LogPosition, LogPosition__Output as _lastmile_v1_LogPosition__Output } from '../../lastmile/v1/LogPosition.ts';
import type { PolicyGains as _lastmile_v1_PolicyGains, PolicyGains__Output as _lastmile_v1_PolicyGains__Output } from '../../lastmile/v1/PolicyGains.ts';

export interface ReloadPolicyResponse {
  'policyHash'?: (string);
  'log'?: (_lastmile_v1_LogPosition | null);
  'warning'?: (string);
  'gains'?: (_lastmile_v1_PolicyGains | null);
  'unchanged'?: (boolean);
}

export interface ReloadPolicyResponse__Output {
  'policyHash': (string);
  'log': (_lastmile_v1_LogPosition__Output | null);
  'warning': (string);
  'gains': (_lastmile_v1_PolicyGains__Output | null);
  'unchanged': (boolean);
}
