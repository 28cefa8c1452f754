// Original file: broker/proto/lastmile/v1/admin.proto


export interface ResumeRotationPlanRequest {
  'plan'?: (string);
  'reason'?: (string);
}

export interface ResumeRotationPlanRequest__Output {
  'plan': (string);
  'reason': (string);
}
