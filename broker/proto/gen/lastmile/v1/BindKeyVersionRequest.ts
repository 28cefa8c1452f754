// Original file: broker/proto/lastmile/v1/admin.proto


export interface BindKeyVersionRequest {
  'key'?: (string);
  'version'?: (number);
  'token'?: (string);
  'reason'?: (string);
}

export interface BindKeyVersionRequest__Output {
  'key': (string);
  'version': (number);
  'token': (string);
  'reason': (string);
}
