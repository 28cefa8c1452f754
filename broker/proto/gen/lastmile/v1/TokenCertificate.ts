// Original file: broker/proto/lastmile/v1/admin.proto


export interface TokenCertificate {
  'subject'?: (string);
  'issuer'?: (string);
  'notBefore'?: (string);
  'notAfter'?: (string);
}

export interface TokenCertificate__Output {
  'subject': (string);
  'issuer': (string);
  'notBefore': (string);
  'notAfter': (string);
}
