// Original file: broker/proto/lastmile/v1/audit.proto


export interface RecordRelintRequest {
  'summary'?: (string);
}

export interface RecordRelintRequest__Output {
  'summary': (string);
}
