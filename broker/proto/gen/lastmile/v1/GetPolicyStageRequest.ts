// Original file: broker/proto/lastmile/v1/admin.proto


export interface GetPolicyStageRequest {
}

export interface GetPolicyStageRequest__Output {
}
