// Original file: broker/proto/lastmile/v1/attestation.proto


export interface GetChallengeResponse {
  'challenge'?: (Buffer | Uint8Array | string);
}

export interface GetChallengeResponse__Output {
  'challenge': (Buffer);
}
