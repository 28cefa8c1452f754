// Original file: broker/proto/lastmile/v1/admin.proto


export interface GetUpgradeRequest {
}

export interface GetUpgradeRequest__Output {
}
