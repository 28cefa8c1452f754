// Original file: broker/proto/lastmile/v1/admin.proto


export interface TrustDomainStatus {
  'name'?: (string);
  'source'?: (string);
  'x509Authorities'?: (number);
  'jwtAuthorities'?: (number);
  'sequence'?: (string);
  'sha256'?: (string);
}

export interface TrustDomainStatus__Output {
  'name': (string);
  'source': (string);
  'x509Authorities': (number);
  'jwtAuthorities': (number);
  'sequence': (string);
  'sha256': (string);
}
