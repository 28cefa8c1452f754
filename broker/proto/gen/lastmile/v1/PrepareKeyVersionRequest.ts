// Original file: broker/proto/lastmile/v1/admin.proto


export interface PrepareKeyVersionRequest {
  'key'?: (string);
  'tokens'?: (string)[];
  'reason'?: (string);
  'algorithm'?: (string);
  'verifiersChecked'?: (string);
  'overruleWorkloads'?: (boolean);
}

export interface PrepareKeyVersionRequest__Output {
  'key': (string);
  'tokens': (string)[];
  'reason': (string);
  'algorithm': (string);
  'verifiersChecked': (string);
  'overruleWorkloads': (boolean);
}
