// Original file: broker/proto/lastmile/v1/audit.proto


export interface EntryCondition {
  'dimension'?: (string);
  'values'?: (string)[];
}

export interface EntryCondition__Output {
  'dimension': (string);
  'values': (string)[];
}
