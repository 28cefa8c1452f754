// Original file: broker/proto/lastmile/v1/attestation.proto


export interface Evidence {
  'kind'?: (string);
  'content'?: (Buffer | Uint8Array | string);
}

export interface Evidence__Output {
  'kind': (string);
  'content': (Buffer);
}
