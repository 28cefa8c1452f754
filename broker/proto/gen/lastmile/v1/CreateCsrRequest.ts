// Original file: broker/proto/lastmile/v1/admin.proto


export interface CreateCsrRequest {
  'key'?: (string);
  'version'?: (number);
  'like'?: (Buffer | Uint8Array | string);
  'subject'?: (string)[];
  'dnsNames'?: (string)[];
}

export interface CreateCsrRequest__Output {
  'key': (string);
  'version': (number);
  'like': (Buffer);
  'subject': (string)[];
  'dnsNames': (string)[];
}
