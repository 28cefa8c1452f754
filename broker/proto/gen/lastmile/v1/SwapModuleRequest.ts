// Original file: broker/proto/lastmile/v1/admin.proto


export interface SwapModuleRequest {
  'tokens'?: (string)[];
  'reason'?: (string);
  'trialSeconds'?: (number);
}

export interface SwapModuleRequest__Output {
  'tokens': (string)[];
  'reason': (string);
  'trialSeconds': (number);
}
