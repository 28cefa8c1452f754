// Original file: broker/proto/lastmile/v1/admin.proto

import type { LogPosition as _lastmile_v1_LogPosition, LogPosition__Output as _lastmile_v1_LogPosition__Output } from '../../lastmile/v1/LogPosition.ts';

export interface UpgradeBrokerResponse {
  'id'?: (string);
  'program'?: (string);
  'log'?: (_lastmile_v1_LogPosition | null);
}

export interface UpgradeBrokerResponse__Output {
  'id': (string);
  'program': (string);
  'log': (_lastmile_v1_LogPosition__Output | null);
}
