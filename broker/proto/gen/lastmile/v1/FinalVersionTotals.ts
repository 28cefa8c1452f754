// Original file: broker/proto/lastmile/v1/admin.proto


export interface FinalVersionTotals {
  'key'?: (string);
  'version'?: (number);
  'totals'?: (string);
}

export interface FinalVersionTotals__Output {
  'key': (string);
  'version': (number);
  'totals': (string);
}
