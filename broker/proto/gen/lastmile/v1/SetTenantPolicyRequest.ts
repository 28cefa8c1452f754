// Original file: broker/proto/lastmile/v1/admin.proto


export interface SetTenantPolicyRequest {
  'tenant'?: (string);
  'content'?: (Buffer | Uint8Array | string);
  'file'?: (string);
  'reason'?: (string);
  'dryRun'?: (boolean);
  'base'?: (string);
}

export interface SetTenantPolicyRequest__Output {
  'tenant': (string);
  'content': (Buffer);
  'file': (string);
  'reason': (string);
  'dryRun': (boolean);
  'base': (string);
}
