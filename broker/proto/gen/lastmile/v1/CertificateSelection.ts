// Original file: broker/proto/lastmile/v1/admin.proto


export interface CertificateSelection {
  'workload'?: (string);
  'credential'?: (string);
  'key'?: (string);
  'version'?: (number);
  'since'?: (string);
}

export interface CertificateSelection__Output {
  'workload': (string);
  'credential': (string);
  'key': (string);
  'version': (number);
  'since': (string);
}
