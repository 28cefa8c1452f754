// Original file: broker/proto/lastmile/v1/approvals.proto


export interface EarlierRejection {
  'id'?: (string);
  'requester'?: (string);
  'by'?: (string);
  'at'?: (string);
  'reason'?: (string);
  'isSame'?: (boolean);
}

export interface EarlierRejection__Output {
  'id': (string);
  'requester': (string);
  'by': (string);
  'at': (string);
  'reason': (string);
  'isSame': (boolean);
}
