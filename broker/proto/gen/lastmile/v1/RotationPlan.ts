// Original file: broker/proto/lastmile/v1/admin.proto

import type { PlannedKeys as _lastmile_v1_PlannedKeys, PlannedKeys__Output as _lastmile_v1_PlannedKeys__Output } from '../../lastmile/v1/PlannedKeys.ts';

export interface RotationPlan {
  'id'?: (string);
  'selectors'?: (string)[];
  'startedAt'?: (string);
  'deadline'?: (string);
  'endsAt'?: (string);
  'late'?: (boolean);
  'paused'?: (boolean);
  'by'?: (string);
  'reason'?: (string);
  'keys'?: (number);
  'replaced'?: (number);
  'open'?: (number);
  'groups'?: (_lastmile_v1_PlannedKeys)[];
}

export interface RotationPlan__Output {
  'id': (string);
  'selectors': (string)[];
  'startedAt': (string);
  'deadline': (string);
  'endsAt': (string);
  'late': (boolean);
  'paused': (boolean);
  'by': (string);
  'reason': (string);
  'keys': (number);
  'replaced': (number);
  'open': (number);
  'groups': (_lastmile_v1_PlannedKeys__Output)[];
}
