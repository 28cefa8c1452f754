// Original file: broker/proto/lastmile/v1/admin.proto


export interface HoldLoginsRequest {
  'token'?: (string);
  'reason'?: (string);
}

export interface HoldLoginsRequest__Output {
  'token': (string);
  'reason': (string);
}
