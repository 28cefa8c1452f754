// Original file: broker/proto/lastmile/v1/audit.proto

import type { Long } from '@grpc/proto-loader';

export interface UseTotal {
  'workload'?: (string);
  'operation'?: (string);
  'released'?: (number | string | Long);
  'failed'?: (number | string | Long);
  'firstAt'?: (string);
  'lastAt'?: (string);
}

export interface UseTotal__Output {
  'workload': (string);
  'operation': (string);
  'released': (number);
  'failed': (number);
  'firstAt': (string);
  'lastAt': (string);
}
