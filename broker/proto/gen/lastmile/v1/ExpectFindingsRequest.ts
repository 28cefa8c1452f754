// Original file: broker/proto/lastmile/v1/admin.proto

import type { Long } from '@grpc/proto-loader';

export interface ExpectFindingsRequest {
  'signals'?: (string)[];
  'workloads'?: (string)[];
  'max'?: (number | string | Long);
  'until'?: (string);
  'reason'?: (string);
  'end'?: (string);
}

export interface ExpectFindingsRequest__Output {
  'signals': (string)[];
  'workloads': (string)[];
  'max': (number);
  'until': (string);
  'reason': (string);
  'end': (string);
}
