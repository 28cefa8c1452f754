// Original file: broker/proto/lastmile/v1/admin.proto


export interface ProposePolicyRequest {
  'content'?: (Buffer | Uint8Array | string);
  'reason'?: (string);
  'atOnce'?: (boolean);
  'base'?: (string);
  'forOverride'?: (boolean);
}

export interface ProposePolicyRequest__Output {
  'content': (Buffer);
  'reason': (string);
  'atOnce': (boolean);
  'base': (string);
  'forOverride': (boolean);
}
