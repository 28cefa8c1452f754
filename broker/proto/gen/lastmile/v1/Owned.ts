// Original file: broker/proto/lastmile/v1/admin.proto


export interface Owned {
  'name'?: (string);
  'owner'?: (string);
}

export interface Owned__Output {
  'name': (string);
  'owner': (string);
}
