// Original file: broker/proto/lastmile/v1/admin.proto


export interface GetReadmissionRequest {
  'token'?: (string);
}

export interface GetReadmissionRequest__Output {
  'token': (string);
}
