// Original file: broker/proto/lastmile/v1/admin.proto

import type { LogPosition as _lastmile_v1_LogPosition, LogPosition__Output as _lastmile_v1_LogPosition__Output } from '../../lastmile/v1/LogPosition.ts';

export interface ExpectFindingsResponse {
  'id'?: (string);
  'until'?: (string);
  'log'?: (_lastmile_v1_LogPosition | null);
  'pendingOrigins'?: (string)[];
}

export interface ExpectFindingsResponse__Output {
  'id': (string);
  'until': (string);
  'log': (_lastmile_v1_LogPosition__Output | null);
  'pendingOrigins': (string)[];
}
