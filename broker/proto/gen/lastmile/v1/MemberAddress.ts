// Original file: broker/proto/lastmile/v1/audit.proto


export interface MemberAddress {
  'origin'?: (string);
  'address'?: (string);
}

export interface MemberAddress__Output {
  'origin': (string);
  'address': (string);
}
