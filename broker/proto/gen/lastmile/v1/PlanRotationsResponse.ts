// Original file: broker/proto/lastmile/v1/admin.proto

import type { RotationForecast as _lastmile_v1_RotationForecast, RotationForecast__Output as _lastmile_v1_RotationForecast__Output } from '../../lastmile/v1/RotationForecast.ts';

export interface PlanRotationsResponse {
  'forecast'?: (_lastmile_v1_RotationForecast | null);
}

export interface PlanRotationsResponse__Output {
  'forecast': (_lastmile_v1_RotationForecast__Output | null);
}
