// Original file: broker/proto/lastmile/v1/key_use.proto


export interface ConfirmKeyVersionRequest {
  'key'?: (string);
  'version'?: (number);
}

export interface ConfirmKeyVersionRequest__Output {
  'key': (string);
  'version': (number);
}
