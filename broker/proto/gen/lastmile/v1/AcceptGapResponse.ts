// Original file: broker/proto/lastmile/v1/admin.proto

import type { AcceptedGap as _lastmile_v1_AcceptedGap, AcceptedGap__Output as _lastmile_v1_AcceptedGap__Output } from '../../lastmile/v1/AcceptedGap.ts';
import type { LogPosition as _lastmile_v1_LogPosition, LogPosition__Output as _lastmile_v1_LogPosition__Output } from '../../lastmile/v1/LogPosition.ts';

export interface AcceptGapResponse {
  'gap'?: (_lastmile_v1_AcceptedGap | null);
  'isChanged'?: (boolean);
  'log'?: (_lastmile_v1_LogPosition | null);
}

export interface AcceptGapResponse__Output {
  'gap': (_lastmile_v1_AcceptedGap__Output | null);
  'isChanged': (boolean);
  'log': (_lastmile_v1_LogPosition__Output | null);
}
