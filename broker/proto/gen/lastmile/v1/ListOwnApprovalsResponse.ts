// Original file: broker/proto/lastmile/v1/key_use.proto

import type { OwnApproval as _lastmile_v1_OwnApproval, OwnApproval__Output as _lastmile_v1_OwnApproval__Output } from '../../lastmile/v1/OwnApproval.ts';

export interface ListOwnApprovalsResponse {
  'approvals'?: (_lastmile_v1_OwnApproval)[];
}

export interface ListOwnApprovalsResponse__Output {
  'approvals': (_lastmile_v1_OwnApproval__Output)[];
}
