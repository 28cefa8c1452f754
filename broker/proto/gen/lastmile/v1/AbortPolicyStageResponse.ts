// Original file: broker/proto/lastmile/v1/admin.proto

import type { PolicyStage as _lastmile_v1_PolicyStage, PolicyStage__Output as _lastmile_v1_PolicyStage__Output } from '../../lastmile/v1/PolicyStage.ts';
import type { LogPosition as _lastmile_v1_LogPosition, LogPosition__Output as _lastmile_v1_LogPosition__Output } from '../../lastmile/v1/LogPosition.ts';

export interface AbortPolicyStageResponse {
  'stage'?: (_lastmile_v1_PolicyStage | null);
  'log'?: (_lastmile_v1_LogPosition | null);
}

export interface AbortPolicyStageResponse__Output {
  'stage': (_lastmile_v1_PolicyStage__Output | null);
  'log': (_lastmile_v1_LogPosition__Output | null);
}
