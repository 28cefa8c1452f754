// Original file: broker/proto/lastmile/v1/key_use.proto


export interface PoolKey {
  'name'?: (string);
  'state'?: (string);
  'version'?: (number);
  'id'?: (Buffer | Uint8Array | string);
  'label'?: (Buffer | Uint8Array | string);
}

export interface PoolKey__Output {
  'name': (string);
  'state': (string);
  'version': (number);
  'id': (Buffer);
  'label': (Buffer);
}
