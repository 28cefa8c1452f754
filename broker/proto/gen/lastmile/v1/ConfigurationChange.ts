// Original file: broker/proto/lastmile/v1/admin.proto


export interface ConfigurationChange {
  'key'?: (string);
  'change'?: (string);
  'needsRestart'?: (string);
}

export interface ConfigurationChange__Output {
  'key': (string);
  'change': (string);
  'needsRestart': (string);
}
