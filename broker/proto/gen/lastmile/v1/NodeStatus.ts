// Original file: broker/proto/lastmile/v1/admin.proto


export interface NodeStatus {
  'version'?: (string);
  'fips'?: (boolean);
  'needsRestart'?: (boolean);
}

export interface NodeStatus__Output {
  'version': (string);
  'fips': (boolean);
  'needsRestart': (boolean);
}
