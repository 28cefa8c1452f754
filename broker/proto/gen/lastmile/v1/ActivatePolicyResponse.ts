// Original file: broker/proto/lastmile/v1/admin.proto

import type { LogPosition as _lastmile_v1_LogPosition, LogPosition__Output as _lastmile_v1_LogPosition__Output } from '../../lastmile/v1/LogPosition.ts';
import type { PolicyStage as _lastmile_v1_PolicyStage, PolicyStage__Output as _lastmile_v1_PolicyStage__Output } from '../../lastmile/v1/PolicyStage.ts';

export interface ActivatePolicyResponse {
  'policyHash'?: (string);
  'log'?: (_lastmile_v1_LogPosition | null);
  'stage'?: (_lastmile_v1_PolicyStage | null);
}

export interface ActivatePolicyResponse__Output {
  'policyHash': (string);
  'log': (_lastmile_v1_LogPosition__Output | null);
  'stage': (_lastmile_v1_PolicyStage__Output | null);
}
