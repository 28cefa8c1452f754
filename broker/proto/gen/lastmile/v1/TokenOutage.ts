// Original file: broker/proto/lastmile/v1/admin.proto


export interface TokenOutage {
  'token'?: (string);
  'capacityLeftPercent'?: (number);
  'stranded'?: (number);
}

export interface TokenOutage__Output {
  'token': (string);
  'capacityLeftPercent': (number);
  'stranded': (number);
}
