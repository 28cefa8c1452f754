// Original file: broker/proto/lastmile/v1/admin.proto


export interface TenantRecord {
  'name'?: (string);
  'prefix'?: (string);
  'owners'?: (string)[];
  'workloads'?: (string)[];
  'approvers'?: (string)[];
  'maxSessions'?: (number);
  'maxRate'?: (number);
  'maxKeys'?: (number);
}

export interface TenantRecord__Output {
  'name': (string);
  'prefix': (string);
  'owners': (string)[];
  'workloads': (string)[];
  'approvers': (string)[];
  'maxSessions': (number);
  'maxRate': (number);
  'maxKeys': (number);
}
