// Original file: broker/proto/lastmile/v1/admin.proto


export interface GetTenantPolicyRequest {
  'tenant'?: (string);
}

export interface GetTenantPolicyRequest__Output {
  'tenant': (string);
}
