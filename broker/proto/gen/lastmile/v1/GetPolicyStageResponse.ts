// Original file: broker/proto/lastmile/v1/admin.proto

import type { PolicyStage as _lastmile_v1_PolicyStage, PolicyStage__Output as _lastmile_v1_PolicyStage__Output } from '../../lastmile/v1/PolicyStage.ts';

export interface GetPolicyStageResponse {
  'stage'?: (_lastmile_v1_PolicyStage | null);
}

export interface GetPolicyStageResponse__Output {
  'stage': (_lastmile_v1_PolicyStage__Output | null);
}
