// Original file: broker/proto/lastmile/v1/admin.proto

import type { Rotation as _lastmile_v1_Rotation, Rotation__Output as _lastmile_v1_Rotation__Output } from '../../lastmile/v1/Rotation.ts';
import type { LogPosition as _lastmile_v1_LogPosition, LogPosition__Output as _lastmile_v1_LogPosition__Output } from '../../lastmile/v1/LogPosition.ts';

export interface RotateKeyResponse {
  'rotation'?: (_lastmile_v1_Rotation | null);
  'log'?: (_lastmile_v1_LogPosition | null);
  'soleToken'?: (string);
}

export interface RotateKeyResponse__Output {
  'rotation': (_lastmile_v1_Rotation__Output | null);
  'log': (_lastmile_v1_LogPosition__Output | null);
  'soleToken': (string);
}
