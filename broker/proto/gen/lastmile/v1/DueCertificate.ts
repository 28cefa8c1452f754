// Original file: broker/proto/lastmile/v1/admin.proto

import type { Long } from '@grpc/proto-loader';

export interface DueCertificate {
  'kind'?: (string);
  'name'?: (string);
  'file'?: (string);
  'notAfterMs'?: (number | string | Long);
  'advice'?: (string);
}

export interface DueCertificate__Output {
  'kind': (string);
  'name': (string);
  'file': (string);
  'notAfterMs': (number);
  'advice': (string);
}
