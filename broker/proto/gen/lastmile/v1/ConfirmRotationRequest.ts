// Original file: broker/proto/lastmile/v1/admin.proto


export interface ConfirmRotationRequest {
  'key'?: (string);
  'version'?: (number);
  'reason'?: (string);
}

export interface ConfirmRotationRequest__Output {
  'key': (string);
  'version': (number);
  'reason': (string);
}
