// Original file: broker/proto/lastmile/v1/admin.proto

import type { KeyChanges as _lastmile_v1_KeyChanges, KeyChanges__Output as _lastmile_v1_KeyChanges__Output } from '../../lastmile/v1/KeyChanges.ts';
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
  'changes'?: (_lastmile_v1_KeyChanges | null);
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
  'changes': (_lastmile_v1_KeyChanges__Output | null);
  '_overlapSeconds'?: "overlapSeconds";
  '_keepSeconds'?: "keepSeconds";
}
