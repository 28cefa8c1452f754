// Original file: broker/proto/lastmile/v1/key_use.proto


export interface ListOwnApprovalsRequest {
}

export interface ListOwnApprovalsRequest__Output {
}
