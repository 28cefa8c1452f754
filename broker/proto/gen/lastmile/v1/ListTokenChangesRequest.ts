// Original file: broker/proto/lastmile/v1/admin.proto


export interface ListTokenChangesRequest {
}

export interface ListTokenChangesRequest__Output {
}
