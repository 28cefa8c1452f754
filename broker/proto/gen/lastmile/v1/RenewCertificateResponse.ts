// Original file: broker/proto/lastmile/v1/attestation.proto

import type { Long } from '@grpc/proto-loader';

export interface RenewCertificateResponse {
  'certificate'?: (string);
  'notAfterMs'?: (number | string | Long);
  'trustBundle'?: (string);
}

export interface RenewCertificateResponse__Output {
  'certificate': (string);
  'notAfterMs': (number);
  'trustBundle': (string);
}
