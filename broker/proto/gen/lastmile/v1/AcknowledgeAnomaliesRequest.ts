// Original file: broker/proto/lastmile/v1/admin.proto


export interface AcknowledgeAnomaliesRequest {
  'ids'?: (string)[];
  'reason'?: (string);
  'misuse'?: (boolean);
}

export interface AcknowledgeAnomaliesRequest__Output {
  'ids': (string)[];
  'reason': (string);
  'misuse': (boolean);
}
