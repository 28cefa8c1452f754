// Original file: broker/proto/lastmile/v1/admin.proto


export interface CancelRotationPlanRequest {
  'plan'?: (string);
  'reason'?: (string);
}

export interface CancelRotationPlanRequest__Output {
  'plan': (string);
  'reason': (string);
}
