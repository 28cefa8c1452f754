// Original file: broker/proto/lastmile/v1/admin.proto

import type { Long } from '@grpc/proto-loader';

export interface RotateKeyRequest {
  'key'?: (string);
  'reason'?: (string);
  'overlapSeconds'?: (number | string | Long);
  'keepSeconds'?: (number | string | Long);
  'algorithm'?: (string);
  'verifiersChecked'?: (string);
  'noWait'?: (boolean);
  'overruleWorkloads'?: (boolean);
  '_overlapSeconds'?: "overlapSeconds";
  '_keepSeconds'?: "keepSeconds";
}

export interface RotateKeyRequest__Output {
  'key': (string);
  'reason': (string);
  'overlapSeconds'?: (number);
  'keepSeconds'?: (number);
  'algorithm': (string);
  'verifiersChecked': (string);
  'noWait': (boolean);
  'overruleWorkloads': (boolean);
  '_overlapSeconds'?: "overlapSeconds";
  '_keepSeconds'?: "keepSeconds";
}
