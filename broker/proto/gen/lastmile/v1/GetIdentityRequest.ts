// Original file: broker/proto/lastmile/v1/attestation.proto


export interface GetIdentityRequest {
}

export interface GetIdentityRequest__Output {
}
