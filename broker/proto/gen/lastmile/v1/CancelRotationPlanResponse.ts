// Original file: broker/proto/lastmile/v1/admin.proto

import type { RotationPlan as _lastmile_v1_RotationPlan, RotationPlan__Output as _lastmile_v1_RotationPlan__Output } from '../../lastmile/v1/RotationPlan.ts';
import type { LogPosition as _lastmile_v1_LogPosition, LogPosition__Output as _lastmile_v1_LogPosition__Output } from '../../lastmile/v1/LogPosition.ts';

export interface CancelRotationPlanResponse {
  'plan'?: (_lastmile_v1_RotationPlan | null);
  'log'?: (_lastmile_v1_LogPosition | null);
}

export interface CancelRotationPlanResponse__Output {
  'plan': (_lastmile_v1_RotationPlan__Output | null);
  'log': (_lastmile_v1_LogPosition__Output | null);
}
