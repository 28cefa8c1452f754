// Original file: broker/proto/lastmile/v1/audit.proto


export interface ListFindingsRequest {
  'id'?: (string);
  'workload'?: (string);
  'includeAcknowledged'?: (boolean);
}

export interface ListFindingsRequest__Output {
  'id': (string);
  'workload': (string);
  'includeAcknowledged': (boolean);
}
