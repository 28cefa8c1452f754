// Original file: broker/proto/lastmile/v1/key_use.proto


export interface WithdrawOwnApprovalRequest {
  'id'?: (string);
}

export interface WithdrawOwnApprovalRequest__Output {
  'id': (string);
}
