// Original file: broker/proto/lastmile/v1/audit.proto

import type { Long } from '@grpc/proto-loader';

export interface RecordRelintResponse {
  'leafIndex'?: (number | string | Long);
}

export interface RecordRelintResponse__Output {
  'leafIndex': (number);
}
