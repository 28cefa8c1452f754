// Original file: broker/proto/lastmile/v1/key_use.proto


export interface WatchedVersion {
  'version'?: (number);
  'state'?: (string);
  'algorithms'?: (string)[];
  'kids'?: (string)[];
  'jwks'?: (string)[];
  'usedFrom'?: (string);
  'stateSince'?: (string);
  'rolledBack'?: (boolean);
  'resumed'?: (boolean);
}

export interface WatchedVersion__Output {
  'version': (number);
  'state': (string);
  'algorithms': (string)[];
  'kids': (string)[];
  'jwks': (string)[];
  'usedFrom': (string);
  'stateSince': (string);
  'rolledBack': (boolean);
  'resumed': (boolean);
}
