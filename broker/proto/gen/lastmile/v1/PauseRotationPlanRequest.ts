// Original file: broker/proto/lastmile/v1/admin.proto


export interface PauseRotationPlanRequest {
  'plan'?: (string);
  'reason'?: (string);
}

export interface PauseRotationPlanRequest__Output {
  'plan': (string);
  'reason': (string);
}
