// Original file: broker/proto/lastmile/v1/admin.proto

import type { ReconciliationFinding as _lastmile_v1_ReconciliationFinding, ReconciliationFinding__Output as _lastmile_v1_ReconciliationFinding__Output } from '../../lastmile/v1/ReconciliationFinding.ts';
import type { LogPosition as _lastmile_v1_LogPosition, LogPosition__Output as _lastmile_v1_LogPosition__Output } from '../../lastmile/v1/LogPosition.ts';

export interface AcknowledgeFindingsResponse {
  'findings'?: (_lastmile_v1_ReconciliationFinding)[];
  'log'?: (_lastmile_v1_LogPosition | null);
}

export interface AcknowledgeFindingsResponse__Output {
  'findings': (_lastmile_v1_ReconciliationFinding__Output)[];
  'log': (_lastmile_v1_LogPosition__Output | null);
}
