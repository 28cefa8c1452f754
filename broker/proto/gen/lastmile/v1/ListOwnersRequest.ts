// Original file: broker/proto/lastmile/v1/admin.proto


export interface ListOwnersRequest {
}

export interface ListOwnersRequest__Output {
}
