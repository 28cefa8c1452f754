// Original file: broker/proto/lastmile/v1/admin.proto


export interface AcceptGapRequest {
  'origin'?: (string);
  'since'?: (string);
  'until'?: (string);
  'reason'?: (string);
}

export interface AcceptGapRequest__Output {
  'origin': (string);
  'since': (string);
  'until': (string);
  'reason': (string);
}
