// Original file: broker/proto/lastmile/v1/admin.proto


export interface AddClusterMemberRequest {
  'origin'?: (string);
  'publicKey'?: (string);
  'replaces'?: (string);
  'reason'?: (string);
}

export interface AddClusterMemberRequest__Output {
  'origin': (string);
  'publicKey': (string);
  'replaces': (string);
  'reason': (string);
}
