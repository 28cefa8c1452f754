// Original file: broker/proto/lastmile/v1/admin.proto

import type { Long } from '@grpc/proto-loader';

export interface RenewalLine {
  'workload'?: (string);
  'firstKey'?: (string);
  'state'?: (string);
  'renewedAtMs'?: (number | string | Long);
  'notAfterMs'?: (number | string | Long);
  'mayBeLater'?: (boolean);
  'replacedBy'?: (string);
}

export interface RenewalLine__Output {
  'workload': (string);
  'firstKey': (string);
  'state': (string);
  'renewedAtMs': (number);
  'notAfterMs': (number);
  'mayBeLater': (boolean);
  'replacedBy': (string);
}
