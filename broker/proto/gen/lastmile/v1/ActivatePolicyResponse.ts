// Original file: broker/proto/lastmile/v1/admin.proto

import type { LogPosition as _lastmile_v1_LogPosition, LogPosition__Output as _lastmile_v1_LogPosition__Output } from '../../lastmile/v1/LogPosition.ts';
import type { PolicyStage as _lastmile_v1_PolicyStage, PolicyStage__Output as _lastmile_v1_PolicyStage__Output } from '../../lastmile/v1/PolicyStage.ts';
import type { PolicyGains as _lastmile_v1_PolicyGains, PolicyGains__Output as _lastmile_v1_PolicyGains__Output } from '../../lastmile/v1/PolicyGains.ts';

export interface ActivatePolicyResponse {
  'policyHash'?: (string);
  'log'?: (_lastmile_v1_LogPosition | null);
  'stage'?: (_lastmile_v1_PolicyStage | null);
  'gains'?: (_lastmile_v1_PolicyGains | null);
  'unchanged'?: (boolean);
  'warning'?: (string);
}

export interface ActivatePolicyResponse__Output {
  'policyHash': (string);
  'log': (_lastmile_v1_LogPosition__Output | null);
  'stage': (_lastmile_v1_PolicyStage__Output | null);
  'gains': (_lastmile_v1_PolicyGains__Output | null);
  'unchanged': (boolean);
  'warning': (string);
}
