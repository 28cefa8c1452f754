// Original file: broker/proto/lastmile/v1/admin.proto


export interface ListRotationPlansRequest {
  'plan'?: (string);
}

export interface ListRotationPlansRequest__Output {
  'plan': (string);
}
