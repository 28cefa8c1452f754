// Original file: broker/proto/lastmile/v1/admin.proto

import type { KeyVersion as _lastmile_v1_KeyVersion, KeyVersion__Output as _lastmile_v1_KeyVersion__Output } from '../../lastmile/v1/KeyVersion.ts';
import type { LogPosition as _lastmile_v1_LogPosition, LogPosition__Output as _lastmile_v1_LogPosition__Output } from '../../lastmile/v1/LogPosition.ts';
import type { TheftRecovery as _lastmile_v1_TheftRecovery, TheftRecovery__Output as _lastmile_v1_TheftRecovery__Output } from '../../lastmile/v1/TheftRecovery.ts';

export interface CompromiseKeyVersionResponse {
  'version'?: (_lastmile_v1_KeyVersion | null);
  'log'?: (_lastmile_v1_LogPosition | null);
  'active'?: (number);
  'recovery'?: (_lastmile_v1_TheftRecovery | null);
}

export interface CompromiseKeyVersionResponse__Output {
  'version': (_lastmile_v1_KeyVersion__Output | null);
  'log': (_lastmile_v1_LogPosition__Output | null);
  'active': (number);
  'recovery': (_lastmile_v1_TheftRecovery__Output | null);
}
