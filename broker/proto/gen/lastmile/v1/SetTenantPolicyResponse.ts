// Original file: broker/proto/lastmile/v1/admin.proto

import type { PolicyFinding as _lastmile_v1_PolicyFinding, PolicyFinding__Output as _lastmile_v1_PolicyFinding__Output } from '../../lastmile/v1/PolicyFinding.ts';
import type { LogPosition as _lastmile_v1_LogPosition, LogPosition__Output as _lastmile_v1_LogPosition__Output } from '../../lastmile/v1/LogPosition.ts';
import type { PolicyGains as _lastmile_v1_PolicyGains, PolicyGains__Output as _lastmile_v1_PolicyGains__Output } from '../../lastmile/v1/PolicyGains.ts';

export interface SetTenantPolicyResponse {
  'tenant'?: (string);
  'policyHash'?: (string);
  'warnings'?: (_lastmile_v1_PolicyFinding)[];
  'log'?: (_lastmile_v1_LogPosition | null);
  'gains'?: (_lastmile_v1_PolicyGains | null);
  'unchanged'?: (boolean);
}

export interface SetTenantPolicyResponse__Output {
  'tenant': (string);
  'policyHash': (string);
  'warnings': (_lastmile_v1_PolicyFinding__Output)[];
  'log': (_lastmile_v1_LogPosition__Output | null);
  'gains': (_lastmile_v1_PolicyGains__Output | null);
  'unchanged': (boolean);
}
