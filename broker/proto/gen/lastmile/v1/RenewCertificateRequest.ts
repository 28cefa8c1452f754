// Original file: broker/proto/lastmile/v1/attestation.proto


export interface RenewCertificateRequest {
  'publicKey'?: (Buffer | Uint8Array | string);
  'oldKeySignature'?: (Buffer | Uint8Array | string);
  'newKeySignature'?: (Buffer | Uint8Array | string);
}

export interface RenewCertificateRequest__Output {
  'publicKey': (Buffer);
  'oldKeySignature': (Buffer);
  'newKeySignature': (Buffer);
}
