// Original file: broker/proto/lastmile/v1/admin.proto


export interface KeyChanges {
  'algorithms'?: (string)[];
  'tokens'?: (string)[];
  'modulusBits'?: (number);
  'verify'?: (string);
  'rawSigning'?: (boolean);
  '_rawSigning'?: "rawSigning";
}

export interface KeyChanges__Output {
  'algorithms': (string)[];
  'tokens': (string)[];
  'modulusBits': (number);
  'verify': (string);
  'rawSigning'?: (boolean);
  '_rawSigning'?: "rawSigning";
}
