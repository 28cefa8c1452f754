// Original file: broker/proto/lastmile/v1/admin.proto


export interface ListBudgetsRequest {
  'name'?: (string);
  'limit'?: (number);
  'key'?: (string);
  'usedUp'?: (boolean);
}

export interface ListBudgetsRequest__Output {
  'name': (string);
  'limit': (number);
  'key': (string);
  'usedUp': (boolean);
}
