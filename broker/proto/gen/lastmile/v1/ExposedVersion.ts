// Original file: broker/proto/lastmile/v1/admin.proto


export interface ExposedVersion {
  'version'?: (number);
  'state'?: (string);
}

export interface ExposedVersion__Output {
  'version': (number);
  'state': (string);
}
