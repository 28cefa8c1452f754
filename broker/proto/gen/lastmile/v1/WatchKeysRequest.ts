// Original file: broker/proto/lastmile/v1/key_use.proto


export interface WatchKeysRequest {
  'cursor'?: (string);
  'keys'?: (string)[];
  'accepts'?: (string)[];
  'passive'?: (boolean);
}

export interface WatchKeysRequest__Output {
  'cursor': (string);
  'keys': (string)[];
  'accepts': (string)[];
  'passive': (boolean);
}
