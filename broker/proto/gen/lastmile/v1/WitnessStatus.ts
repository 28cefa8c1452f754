// Original file: broker/proto/lastmile/v1/admin.proto

import type { Long } from '@grpc/proto-loader';

export interface WitnessStatus {
  'name'?: (string);
  'treeSize'?: (number | string | Long);
  'cosignedAt'?: (string);
  'problem'?: (string);
}

export interface WitnessStatus__Output {
  'name': (string);
  'treeSize': (number);
  'cosignedAt': (string);
  'problem': (string);
}
