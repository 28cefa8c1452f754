// Original file: broker/proto/lastmile/v1/admin.proto


export interface DrainBrokerRequest {
  'reason'?: (string);
  'afterSeconds'?: (number);
}

export interface DrainBrokerRequest__Output {
  'reason': (string);
  'afterSeconds': (number);
}
