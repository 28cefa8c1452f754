// Original file: broker/proto/lastmile/v1/admin.proto


export interface Csr {
  'der'?: (Buffer | Uint8Array | string);
  'subject'?: (string);
  'kid'?: (string);
}

export interface Csr__Output {
  'der': (Buffer);
  'subject': (string);
  'kid': (string);
}
