// Original file: broker/proto/lastmile/v1/admin.proto


export interface RollBackBrokerRequest {
  'reason'?: (string);
  'override'?: (string);
}

export interface RollBackBrokerRequest__Output {
  'reason': (string);
  'override': (string);
}
