// Original file: broker/proto/lastmile/v1/admin.proto


export interface ListTokensRequest {
  'beforeDrain'?: (string);
}

export interface ListTokensRequest__Output {
  'beforeDrain': (string);
}
