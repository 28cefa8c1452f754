// Original file: broker/proto/lastmile/v1/admin.proto


export interface GetReadmissionRequest {
  'token'?: (string);
  'findCopies'?: (boolean);
  'cursor'?: (number);
}

export interface GetReadmissionRequest__Output {
  'token': (string);
  'findCopies': (boolean);
  'cursor': (number);
}
