// Original file: broker/proto/lastmile/v1/audit.proto

import type { ReconciledToken as _lastmile_v1_ReconciledToken, ReconciledToken__Output as _lastmile_v1_ReconciledToken__Output } from '../../lastmile/v1/ReconciledToken.ts';
import type { ReconciliationFinding as _lastmile_v1_ReconciliationFinding, ReconciliationFinding__Output as _lastmile_v1_ReconciliationFinding__Output } from '../../lastmile/v1/ReconciliationFinding.ts';

export interface ReconcileResponse {
  'tokens'?: (_lastmile_v1_ReconciledToken)[];
  'findings'?: (_lastmile_v1_ReconciliationFinding)[];
  'problems'?: (string)[];
}

export interface ReconcileResponse__Output {
  'tokens': (_lastmile_v1_ReconciledToken__Output)[];
  'findings': (_lastmile_v1_ReconciliationFinding__Output)[];
  'problems': (string)[];
}
