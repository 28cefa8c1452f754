// Original file: broker/proto/lastmile/v1/admin.proto


export interface PossibleCopy {
  'key'?: (string);
  'version'?: (number);
  'obstacle'?: (string);
}

export interface PossibleCopy__Output {
  'key': (string);
  'version': (number);
  'obstacle': (string);
}
