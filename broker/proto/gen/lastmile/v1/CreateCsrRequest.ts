// Original file: broker/proto/lastmile/v1/admin.proto


export interface CreateCsrRequest {
  'key'?: (string);
  'version'?: (number);
}

export interface CreateCsrRequest__Output {
  'key': (string);
  'version': (number);
}
