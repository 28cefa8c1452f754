// Original file: broker/proto/lastmile/v1/admin.proto


export interface Replica {
  'serial'?: (string);
  'token'?: (string);
  'state'?: (string);
  'why'?: (string);
  'publicKeyPem'?: (string);
  'kid'?: (string);
  'unverifiedAttributes'?: (string)[];
}

export interface Replica__Output {
  'serial': (string);
  'token': (string);
  'state': (string);
  'why': (string);
  'publicKeyPem': (string);
  'kid': (string);
  'unverifiedAttributes': (string)[];
}
