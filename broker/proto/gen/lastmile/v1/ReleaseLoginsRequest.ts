// Original file: broker/proto/lastmile/v1/admin.proto


export interface ReleaseLoginsRequest {
  'token'?: (string);
  'reason'?: (string);
  'use'?: (string);
}

export interface ReleaseLoginsRequest__Output {
  'token': (string);
  'reason': (string);
  'use': (string);
}
