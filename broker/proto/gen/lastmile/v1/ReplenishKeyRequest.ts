// Original file: broker/proto/lastmile/v1/admin.proto

import type { Long } from '@grpc/proto-loader';

export interface ReplenishKeyRequest {
  'key'?: (string);
  'reason'?: (string);
  'overlapSeconds'?: (number | string | Long);
  'keepSeconds'?: (number | string | Long);
  'noWait'?: (boolean);
  '_overlapSeconds'?: "overlapSeconds";
  '_keepSeconds'?: "keepSeconds";
}

export interface ReplenishKeyRequest__Output {
  'key': (string);
  'reason': (string);
  'overlapSeconds'?: (number);
  'keepSeconds'?: (number);
  'noWait': (boolean);
  '_overlapSeconds'?: "overlapSeconds";
  '_keepSeconds'?: "keepSeconds";
}
