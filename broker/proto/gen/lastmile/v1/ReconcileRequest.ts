// Original file: broker/proto/lastmile/v1/audit.proto


export interface ReconcileRequest {
}

export interface ReconcileRequest__Output {
}
