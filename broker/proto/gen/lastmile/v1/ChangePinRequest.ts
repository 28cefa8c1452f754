// Original file: broker/proto/lastmile/v1/admin.proto


export interface ChangePinRequest {
  'token'?: (string);
  'reason'?: (string);
  'othersHold'?: (boolean);
}

export interface ChangePinRequest__Output {
  'token': (string);
  'reason': (string);
  'othersHold': (boolean);
}
