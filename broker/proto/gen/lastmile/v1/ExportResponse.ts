// Original file: broker/proto/lastmile/v1/audit.proto


export interface ExportResponse {
  'content'?: (Buffer | Uint8Array | string);
  'nextPageToken'?: (string);
  'subject'?: (string);
  'origin'?: (string);
  'until'?: (string);
  'verifierKeys'?: (string)[];
}

export interface ExportResponse__Output {
  'content': (Buffer);
  'nextPageToken': (string);
  'subject': (string);
  'origin': (string);
  'until': (string);
  'verifierKeys': (string)[];
}
