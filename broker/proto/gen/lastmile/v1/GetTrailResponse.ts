// Original file: broker/proto/lastmile/v1/key_use.proto


export interface GetTrailResponse {
  'content'?: (Buffer | Uint8Array | string);
  'nextPageToken'?: (string);
  'subject'?: (string);
  'origin'?: (string);
  'until'?: (string);
  'verifierKeys'?: (string)[];
}

export interface GetTrailResponse__Output {
  'content': (Buffer);
  'nextPageToken': (string);
  'subject': (string);
  'origin': (string);
  'until': (string);
  'verifierKeys': (string)[];
}
