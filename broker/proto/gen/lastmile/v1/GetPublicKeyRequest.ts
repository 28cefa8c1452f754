// Original file: broker/proto/lastmile/v1/key_use.proto


export interface GetPublicKeyRequest {
  'key'?: (string);
  'version'?: (number);
  'all'?: (boolean);
  'accepts'?: (string)[];
  'withNext'?: (boolean);
  'passive'?: (boolean);
  'holder'?: (string);
  'withPrevious'?: (boolean);
}

export interface GetPublicKeyRequest__Output {
  'key': (string);
  'version': (number);
  'all': (boolean);
  'accepts': (string)[];
  'withNext': (boolean);
  'passive': (boolean);
  'holder': (string);
  'withPrevious': (boolean);
}
