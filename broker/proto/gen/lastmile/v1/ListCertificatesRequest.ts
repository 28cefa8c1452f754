// Original file: broker/proto/lastmile/v1/admin.proto

import type { CertificateSelection as _lastmile_v1_CertificateSelection, CertificateSelection__Output as _lastmile_v1_CertificateSelection__Output } from '../../lastmile/v1/CertificateSelection.ts';
import type { Long } from '@grpc/proto-loader';

export interface ListCertificatesRequest {
  'selection'?: (_lastmile_v1_CertificateSelection | null);
  'revoked'?: (boolean);
  'limit'?: (number);
  'before'?: (number | string | Long);
}

export interface ListCertificatesRequest__Output {
  'selection': (_lastmile_v1_CertificateSelection__Output | null);
  'revoked': (boolean);
  'limit': (number);
  'before': (number);
}
