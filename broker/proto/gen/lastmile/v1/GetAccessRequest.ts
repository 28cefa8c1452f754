// Original file: broker/proto/lastmile/v1/audit.proto


export interface GetAccessRequest {
}

export interface GetAccessRequest__Output {
}
