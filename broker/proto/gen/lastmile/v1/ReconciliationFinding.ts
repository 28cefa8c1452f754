// Original file: broker/proto/lastmile/v1/common.proto

import type { Long } from '@grpc/proto-loader';

export interface ReconciliationFinding {
  'kind'?: (string);
  'token'?: (string);
  'key'?: (string);
  'count'?: (number | string | Long);
  'text'?: (string);
}

export interface ReconciliationFinding__Output {
  'kind': (string);
  'token': (string);
  'key': (string);
  'count': (number);
  'text': (string);
}
