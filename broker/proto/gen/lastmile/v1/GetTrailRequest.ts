// Original file: broker/proto/lastmile/v1/key_use.proto


export interface GetTrailRequest {
  'since'?: (string);
  'until'?: (string);
  'pageToken'?: (string);
}

export interface GetTrailRequest__Output {
  'since': (string);
  'until': (string);
  'pageToken': (string);
}
