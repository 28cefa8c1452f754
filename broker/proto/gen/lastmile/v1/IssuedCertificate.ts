// Original file: broker/proto/lastmile/v1/admin.proto


export interface IssuedCertificate {
  'serial'?: (string);
  'authorityKeyId'?: (string);
  'name'?: (string);
  'key'?: (string);
  'version'?: (number);
  'profile'?: (string);
  'workload'?: (string);
  'credential'?: (string);
  'issuedAt'?: (string);
  'notAfter'?: (string);
  'revokedAt'?: (string);
  'reasonCode'?: (string);
}

export interface IssuedCertificate__Output {
  'serial': (string);
  'authorityKeyId': (string);
  'name': (string);
  'key': (string);
  'version': (number);
  'profile': (string);
  'workload': (string);
  'credential': (string);
  'issuedAt': (string);
  'notAfter': (string);
  'revokedAt': (string);
  'reasonCode': (string);
}
