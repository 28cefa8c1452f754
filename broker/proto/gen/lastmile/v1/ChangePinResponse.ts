// Original file: broker/proto/lastmile/v1/admin.proto

import type { LogPosition as _lastmile_v1_LogPosition, LogPosition__Output as _lastmile_v1_LogPosition__Output } from '../../lastmile/v1/LogPosition.ts';

export interface ChangePinResponse {
  'log'?: (_lastmile_v1_LogPosition | null);
  'token'?: (string);
}

export interface ChangePinResponse__Output {
  'log': (_lastmile_v1_LogPosition__Output | null);
  'token': (string);
}
