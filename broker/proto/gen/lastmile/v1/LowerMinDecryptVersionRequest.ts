// Original file: broker/proto/lastmile/v1/admin.proto


export interface LowerMinDecryptVersionRequest {
  'key'?: (string);
  'version'?: (number);
  'reason'?: (string);
}

export interface LowerMinDecryptVersionRequest__Output {
  'key': (string);
  'version': (number);
  'reason': (string);
}
