// Original file: broker/proto/lastmile/v1/admin.proto


export interface UpgradeBrokerRequest {
  'reason'?: (string);
}

export interface UpgradeBrokerRequest__Output {
  'reason': (string);
}
