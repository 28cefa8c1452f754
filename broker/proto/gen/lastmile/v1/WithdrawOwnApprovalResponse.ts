// Original file: broker/proto/lastmile/v1/key_use.proto

import type { OwnApproval as _lastmile_v1_OwnApproval, OwnApproval__Output as _lastmile_v1_OwnApproval__Output } from '../../lastmile/v1/OwnApproval.ts';

export interface WithdrawOwnApprovalResponse {
  'approval'?: (_lastmile_v1_OwnApproval | null);
}

export interface WithdrawOwnApprovalResponse__Output {
  'approval': (_lastmile_v1_OwnApproval__Output | null);
}
