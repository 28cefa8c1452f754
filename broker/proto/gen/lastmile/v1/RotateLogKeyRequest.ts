// Original file: broker/proto/lastmile/v1/admin.proto

import type { Long } from '@grpc/proto-loader';

export interface RotateLogKeyRequest {
  'reason'?: (string);
  'token'?: (string);
  'overlapSeconds'?: (number | string | Long);
  'noWait'?: (boolean);
  'algorithm'?: (string);
  '_overlapSeconds'?: "overlapSeconds";
}

export interface RotateLogKeyRequest__Output {
  'reason': (string);
  'token': (string);
  'overlapSeconds'?: (number);
  'noWait': (boolean);
  'algorithm': (string);
  '_overlapSeconds'?: "overlapSeconds";
}
