// Original file: broker/proto/lastmile/v1/admin.proto


export interface ClusterMember {
  'origin'?: (string);
  'publicKey'?: (string);
}

export interface ClusterMember__Output {
  'origin': (string);
  'publicKey': (string);
}
