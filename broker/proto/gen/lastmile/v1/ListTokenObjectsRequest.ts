// Original file: broker/proto/lastmile/v1/admin.proto


export interface ListTokenObjectsRequest {
  'token'?: (string);
  'cursor'?: (string);
}

export interface ListTokenObjectsRequest__Output {
  'token': (string);
  'cursor': (string);
}
