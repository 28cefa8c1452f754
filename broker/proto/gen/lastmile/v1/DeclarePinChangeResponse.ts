// Original file: broker/proto/lastmile/v1/admin.proto

import type { LogPosition as _lastmile_v1_LogPosition, LogPosition__Output as _lastmile_v1_LogPosition__Output } from '../../lastmile/v1/LogPosition.ts';

export interface DeclarePinChangeResponse {
  'log'?: (_lastmile_v1_LogPosition | null);
  'token'?: (string);
  'pinState'?: (string);
  'pinSince'?: (string);
  'pinBasis'?: (string);
}

export interface DeclarePinChangeResponse__Output {
  'log': (_lastmile_v1_LogPosition__Output | null);
  'token': (string);
  'pinState': (string);
  'pinSince': (string);
  'pinBasis': (string);
}
