// Original file: broker/proto/lastmile/v1/audit.proto

import type { Long } from '@grpc/proto-loader';

export interface ExpectedPattern {
  'id'?: (string);
  'signals'?: (string)[];
  'workloads'?: (string)[];
  'max'?: (number | string | Long);
  'since'?: (string);
  'until'?: (string);
  'by'?: (string);
  'reason'?: (string);
}

export interface ExpectedPattern__Output {
  'id': (string);
  'signals': (string)[];
  'workloads': (string)[];
  'max': (number);
  'since': (string);
  'until': (string);
  'by': (string);
  'reason': (string);
}
