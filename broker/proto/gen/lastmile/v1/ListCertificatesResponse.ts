// Original file: broker/proto/lastmile/v1/admin.proto

import type { IssuedCertificate as _lastmile_v1_IssuedCertificate, IssuedCertificate__Output as _lastmile_v1_IssuedCertificate__Output } from '../../lastmile/v1/IssuedCertificate.ts';
import type { Long } from '@grpc/proto-loader';

export interface ListCertificatesResponse {
  'certificates'?: (_lastmile_v1_IssuedCertificate)[];
  'total'?: (number | string | Long);
  'continueBefore'?: (number | string | Long);
}

export interface ListCertificatesResponse__Output {
  'certificates': (_lastmile_v1_IssuedCertificate__Output)[];
  'total': (number);
  'continueBefore': (number);
}
