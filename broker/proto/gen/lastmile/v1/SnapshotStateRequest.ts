// Original file: broker/proto/lastmile/v1/admin.proto


export interface SnapshotStateRequest {
}

export interface SnapshotStateRequest__Output {
}
