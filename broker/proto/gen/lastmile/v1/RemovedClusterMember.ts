// Original file: broker/proto/lastmile/v1/admin.proto


export interface RemovedClusterMember {
  'origin'?: (string);
  'addedMembers'?: (string)[];
  'isAwaited'?: (boolean);
}

export interface RemovedClusterMember__Output {
  'origin': (string);
  'addedMembers': (string)[];
  'isAwaited': (boolean);
}
