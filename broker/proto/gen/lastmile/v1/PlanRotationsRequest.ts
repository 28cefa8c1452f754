// Original file: broker/proto/lastmile/v1/admin.proto

import type { RotationPlanSettings as _lastmile_v1_RotationPlanSettings, RotationPlanSettings__Output as _lastmile_v1_RotationPlanSettings__Output } from '../../lastmile/v1/RotationPlanSettings.ts';

export interface PlanRotationsRequest {
  'settings'?: (_lastmile_v1_RotationPlanSettings | null);
}

export interface PlanRotationsRequest__Output {
  'settings': (_lastmile_v1_RotationPlanSettings__Output | null);
}
