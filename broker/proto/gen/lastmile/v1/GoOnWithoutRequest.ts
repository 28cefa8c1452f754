// Original file: broker/proto/lastmile/v1/admin.proto


export interface GoOnWithoutRequest {
  'origins'?: (string)[];
  'nothingLost'?: (boolean);
  'reason'?: (string);
}

export interface GoOnWithoutRequest__Output {
  'origins': (string)[];
  'nothingLost': (boolean);
  'reason': (string);
}
