// Original file: broker/proto/lastmile/v1/admin.proto

import type { KeyVersion as _lastmile_v1_KeyVersion, KeyVersion__Output as _lastmile_v1_KeyVersion__Output } from '../../lastmile/v1/KeyVersion.ts';
import type { RotationSchedule as _lastmile_v1_RotationSchedule, RotationSchedule__Output as _lastmile_v1_RotationSchedule__Output } from '../../lastmile/v1/RotationSchedule.ts';

export interface GetKeyResponse {
  'versions'?: (_lastmile_v1_KeyVersion)[];
  'rotationSchedule'?: (_lastmile_v1_RotationSchedule | null);
}

export interface GetKeyResponse__Output {
  'versions': (_lastmile_v1_KeyVersion__Output)[];
  'rotationSchedule': (_lastmile_v1_RotationSchedule__Output | null);
}
