// Original file: broker/proto/lastmile/v1/admin.proto

import type { CertificateSelection as _lastmile_v1_CertificateSelection, CertificateSelection__Output as _lastmile_v1_CertificateSelection__Output } from '../../lastmile/v1/CertificateSelection.ts';
import type { Long } from '@grpc/proto-loader';

export interface RevokeCertificatesRequest {
  'selection'?: (_lastmile_v1_CertificateSelection | null);
  'serials'?: (string)[];
  'certificates'?: (Buffer | Uint8Array | string)[];
  'reason'?: (string);
  'reasonCode'?: (string);
  'dryRun'?: (boolean);
  'before'?: (number | string | Long);
}

export interface RevokeCertificatesRequest__Output {
  'selection': (_lastmile_v1_CertificateSelection__Output | null);
  'serials': (string)[];
  'certificates': (Buffer)[];
  'reason': (string);
  'reasonCode': (string);
  'dryRun': (boolean);
  'before': (number);
}
