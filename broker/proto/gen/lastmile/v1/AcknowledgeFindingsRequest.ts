// Original file: broker/proto/lastmile/v1/admin.proto


export interface AcknowledgeFindingsRequest {
  'token'?: (string);
  'reason'?: (string);
}

export interface AcknowledgeFindingsRequest__Output {
  'token': (string);
  'reason': (string);
}
