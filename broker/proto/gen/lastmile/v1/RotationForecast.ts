// Original file: broker/proto/lastmile/v1/admin.proto

import type { PlannedKeys as _lastmile_v1_PlannedKeys, PlannedKeys__Output as _lastmile_v1_PlannedKeys__Output } from '../../lastmile/v1/PlannedKeys.ts';
import type { TokenOutage as _lastmile_v1_TokenOutage, TokenOutage__Output as _lastmile_v1_TokenOutage__Output } from '../../lastmile/v1/TokenOutage.ts';
import type { Long } from '@grpc/proto-loader';

export interface RotationForecast {
  'order'?: (string)[];
  'groups'?: (_lastmile_v1_PlannedKeys)[];
  'makingMillis'?: (number | string | Long);
  'unmeasured'?: (number);
  'endsAt'?: (string);
  'outages'?: (_lastmile_v1_TokenOutage)[];
}

export interface RotationForecast__Output {
  'order': (string)[];
  'groups': (_lastmile_v1_PlannedKeys__Output)[];
  'makingMillis': (number);
  'unmeasured': (number);
  'endsAt': (string);
  'outages': (_lastmile_v1_TokenOutage__Output)[];
}
