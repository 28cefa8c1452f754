// Original file: broker/proto/lastmile/v1/admin.proto


export interface ExistingObject {
  'ckaId'?: (string);
  'label'?: (string);
}

export interface ExistingObject__Output {
  'ckaId': (string);
  'label': (string);
}
