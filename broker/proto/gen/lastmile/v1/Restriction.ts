// Original file: broker/proto/lastmile/v1/audit.proto


export interface Restriction {
  'kind'?: (string);
  'subject'?: (string);
}

export interface Restriction__Output {
  'kind': (string);
  'subject': (string);
}
