// Original file: broker/proto/lastmile/v1/admin.proto

import type { KeyChanges as _lastmile_v1_KeyChanges, KeyChanges__Output as _lastmile_v1_KeyChanges__Output } from '../../lastmile/v1/KeyChanges.ts';

export interface PrepareKeyVersionRequest {
  'key'?: (string);
  'tokens'?: (string)[];
  'reason'?: (string);
  'algorithm'?: (string);
  'verifiersChecked'?: (string);
  'overruleWorkloads'?: (boolean);
  'changes'?: (_lastmile_v1_KeyChanges | null);
}

export interface PrepareKeyVersionRequest__Output {
  'key': (string);
  'tokens': (string)[];
  'reason': (string);
  'algorithm': (string);
  'verifiersChecked': (string);
  'overruleWorkloads': (boolean);
  'changes': (_lastmile_v1_KeyChanges__Output | null);
}
