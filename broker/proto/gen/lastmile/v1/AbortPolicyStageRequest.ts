// Original file: broker/proto/lastmile/v1/admin.proto


export interface AbortPolicyStageRequest {
  'reason'?: (string);
}

export interface AbortPolicyStageRequest__Output {
  'reason': (string);
}
