// Original file: broker/proto/lastmile/v1/admin.proto

import type { DueCertificate as _lastmile_v1_DueCertificate, DueCertificate__Output as _lastmile_v1_DueCertificate__Output } from '../../lastmile/v1/DueCertificate.ts';

export interface CertificateStatus {
  'due'?: (_lastmile_v1_DueCertificate)[];
  'omitted'?: (number);
}

export interface CertificateStatus__Output {
  'due': (_lastmile_v1_DueCertificate__Output)[];
  'omitted': (number);
}
