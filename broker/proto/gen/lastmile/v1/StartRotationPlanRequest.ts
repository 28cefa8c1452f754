// Original file: broker/proto/lastmile/v1/admin.proto

import type { RotationPlanSettings as _lastmile_v1_RotationPlanSettings, RotationPlanSettings__Output as _lastmile_v1_RotationPlanSettings__Output } from '../../lastmile/v1/RotationPlanSettings.ts';

export interface StartRotationPlanRequest {
  'settings'?: (_lastmile_v1_RotationPlanSettings | null);
  'reason'?: (string);
}

export interface StartRotationPlanRequest__Output {
  'settings': (_lastmile_v1_RotationPlanSettings__Output | null);
  'reason': (string);
}
