// Original file: broker/proto/lastmile/v1/audit.proto

import type { Long } from '@grpc/proto-loader';

export interface LogStart {
  'prunedBefore'?: (number | string | Long);
  'retainedSince'?: (string);
  'restoredAt'?: (string);
  'predecessor'?: (string);
  'knownUntil'?: (string);
}

export interface LogStart__Output {
  'prunedBefore': (number);
  'retainedSince': (string);
  'restoredAt': (string);
  'predecessor': (string);
  'knownUntil': (string);
}
