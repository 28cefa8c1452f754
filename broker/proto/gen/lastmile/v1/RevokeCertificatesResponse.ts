// Original file: broker/proto/lastmile/v1/admin.proto

import type { IssuedCertificate as _lastmile_v1_IssuedCertificate, IssuedCertificate__Output as _lastmile_v1_IssuedCertificate__Output } from '../../lastmile/v1/IssuedCertificate.ts';
import type { PublishedCrl as _lastmile_v1_PublishedCrl, PublishedCrl__Output as _lastmile_v1_PublishedCrl__Output } from '../../lastmile/v1/PublishedCrl.ts';
import type { LogPosition as _lastmile_v1_LogPosition, LogPosition__Output as _lastmile_v1_LogPosition__Output } from '../../lastmile/v1/LogPosition.ts';
import type { Long } from '@grpc/proto-loader';

export interface RevokeCertificatesResponse {
  'certificates'?: (_lastmile_v1_IssuedCertificate)[];
  'revoked'?: (number);
  'unknown'?: (string)[];
  'continueBefore'?: (number | string | Long);
  'crls'?: (_lastmile_v1_PublishedCrl)[];
  'log'?: (_lastmile_v1_LogPosition | null);
  'withoutCrl'?: (number | string | Long);
}

export interface RevokeCertificatesResponse__Output {
  'certificates': (_lastmile_v1_IssuedCertificate__Output)[];
  'revoked': (number);
  'unknown': (string)[];
  'continueBefore': (number);
  'crls': (_lastmile_v1_PublishedCrl__Output)[];
  'log': (_lastmile_v1_LogPosition__Output | null);
  'withoutCrl': (number);
}
