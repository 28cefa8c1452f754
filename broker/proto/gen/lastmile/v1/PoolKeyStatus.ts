// Original file: broker/proto/lastmile/v1/admin.proto


export interface PoolKeyStatus {
  'key'?: (string);
  'state'?: (string);
  'workload'?: (string);
  'id'?: (string);
  'label'?: (string);
}

export interface PoolKeyStatus__Output {
  'key': (string);
  'state': (string);
  'workload': (string);
  'id': (string);
  'label': (string);
}
