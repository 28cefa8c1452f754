// Original file: broker/proto/lastmile/v1/audit.proto


export interface ExportRequest {
  'since'?: (string);
  'until'?: (string);
  'pageToken'?: (string);
  'workload'?: (string);
}

export interface ExportRequest__Output {
  'since': (string);
  'until': (string);
  'pageToken': (string);
  'workload': (string);
}
