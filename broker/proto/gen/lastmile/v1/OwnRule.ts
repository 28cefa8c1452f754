// Original file: broker/proto/lastmile/v1/attestation.proto


export interface OwnRule {
  'id'?: (string);
  'keys'?: (string)[];
  'operations'?: (string)[];
  'missing'?: (string)[];
}

export interface OwnRule__Output {
  'id': (string);
  'keys': (string)[];
  'operations': (string)[];
  'missing': (string)[];
}
