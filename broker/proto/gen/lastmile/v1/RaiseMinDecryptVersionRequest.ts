// Original file: broker/proto/lastmile/v1/admin.proto


export interface RaiseMinDecryptVersionRequest {
  'key'?: (string);
  'version'?: (number);
  'reason'?: (string);
}

export interface RaiseMinDecryptVersionRequest__Output {
  'key': (string);
  'version': (number);
  'reason': (string);
}
