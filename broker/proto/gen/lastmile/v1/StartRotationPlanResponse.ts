// Original file: broker/proto/lastmile/v1/admin.proto

import type { RotationForecast as _lastmile_v1_RotationForecast, RotationForecast__Output as _lastmile_v1_RotationForecast__Output } from '../../lastmile/v1/RotationForecast.ts';
import type { LogPosition as _lastmile_v1_LogPosition, LogPosition__Output as _lastmile_v1_LogPosition__Output } from '../../lastmile/v1/LogPosition.ts';

export interface StartRotationPlanResponse {
  'plan'?: (string);
  'forecast'?: (_lastmile_v1_RotationForecast | null);
  'log'?: (_lastmile_v1_LogPosition | null);
  'notBegun'?: (number);
}

export interface StartRotationPlanResponse__Output {
  'plan': (string);
  'forecast': (_lastmile_v1_RotationForecast__Output | null);
  'log': (_lastmile_v1_LogPosition__Output | null);
  'notBegun': (number);
}
