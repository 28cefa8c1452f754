// Original file: broker/proto/lastmile/v1/attestation.proto


export interface GetChallengeRequest {
  'tpmKeys'?: (Buffer | Uint8Array | string);
}

export interface GetChallengeRequest__Output {
  'tpmKeys': (Buffer);
}
