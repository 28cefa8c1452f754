// Original file: broker/proto/lastmile/v1/admin.proto


export interface AcknowledgeAnomaliesRequest {
  'ids'?: (string)[];
  'reason'?: (string);
}

export interface AcknowledgeAnomaliesRequest__Output {
  'ids': (string)[];
  'reason': (string);
}
