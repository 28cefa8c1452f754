// Original file: broker/proto/lastmile/v1/audit.proto


export interface GetAccessRequest {
  'policyHash'?: (string);
}

export interface GetAccessRequest__Output {
  'policyHash': (string);
}
