// Original file: broker/proto/lastmile/v1/admin.proto


export interface DeclarePinChangeRequest {
  'token'?: (string);
  'reason'?: (string);
  'changedAt'?: (string);
}

export interface DeclarePinChangeRequest__Output {
  'token': (string);
  'reason': (string);
  'changedAt': (string);
}
