// Original file: broker/proto/lastmile/v1/admin.proto


export interface GetStatusRequest {
  'listRenewals'?: (boolean);
}

export interface GetStatusRequest__Output {
  'listRenewals': (boolean);
}
