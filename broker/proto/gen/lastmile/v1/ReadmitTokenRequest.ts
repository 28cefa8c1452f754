// Original file: broker/proto/lastmile/v1/admin.proto


export interface ReadmitTokenRequest {
  'token'?: (string);
  'reason'?: (string);
  'accept'?: (string);
}

export interface ReadmitTokenRequest__Output {
  'token': (string);
  'reason': (string);
  'accept': (string);
}
