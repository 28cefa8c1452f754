// Original file: broker/proto/lastmile/v1/admin.proto


export interface MissingVersion {
  'key'?: (string);
  'version'?: (number);
  'state'?: (string);
  'purpose'?: (string);
  'inUse'?: (boolean);
  'leftOn'?: (string)[];
}

export interface MissingVersion__Output {
  'key': (string);
  'version': (number);
  'state': (string);
  'purpose': (string);
  'inUse': (boolean);
  'leftOn': (string)[];
}
