// Original file: broker/proto/lastmile/v1/attestation.proto


export interface GetChallengeRequest {
}

export interface GetChallengeRequest__Output {
}
