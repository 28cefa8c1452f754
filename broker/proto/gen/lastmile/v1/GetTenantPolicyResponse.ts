// Original file: broker/proto/lastmile/v1/admin.proto


export interface GetTenantPolicyResponse {
  'tenant'?: (string);
  'content'?: (Buffer | Uint8Array | string);
  'policyHash'?: (string);
}

export interface GetTenantPolicyResponse__Output {
  'tenant': (string);
  'content': (Buffer);
  'policyHash': (string);
}
