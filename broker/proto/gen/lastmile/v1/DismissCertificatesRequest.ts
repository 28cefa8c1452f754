// Original file: broker/proto/lastmile/v1/admin.proto


export interface DismissCertificatesRequest {
  'names'?: (string)[];
  'reason'?: (string);
  'undo'?: (boolean);
  'replacedBy'?: (string);
}

export interface DismissCertificatesRequest__Output {
  'names': (string)[];
  'reason': (string);
  'undo': (boolean);
  'replacedBy': (string);
}
