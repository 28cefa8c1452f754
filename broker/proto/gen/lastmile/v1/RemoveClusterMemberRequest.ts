// Original file: broker/proto/lastmile/v1/admin.proto


export interface RemoveClusterMemberRequest {
  'origin'?: (string);
  'reason'?: (string);
}

export interface RemoveClusterMemberRequest__Output {
  'origin': (string);
  'reason': (string);
}
