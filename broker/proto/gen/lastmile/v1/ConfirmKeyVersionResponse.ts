// Original file: broker/proto/lastmile/v1/key_use.proto


export interface ConfirmKeyVersionResponse {
}

export interface ConfirmKeyVersionResponse__Output {
}
