// Original file: broker/proto/lastmile/v1/admin.proto


export interface ListFormerMembersRequest {
}

export interface ListFormerMembersRequest__Output {
}
