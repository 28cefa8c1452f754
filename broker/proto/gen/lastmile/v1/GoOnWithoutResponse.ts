// Original file: broker/proto/lastmile/v1/admin.proto

import type { LogPosition as _lastmile_v1_LogPosition, LogPosition__Output as _lastmile_v1_LogPosition__Output } from '../../lastmile/v1/LogPosition.ts';

export interface GoOnWithoutResponse {
  'voidApprovals'?: (number);
  'spentRules'?: (string)[];
  'frozenRules'?: (string)[];
  'log'?: (_lastmile_v1_LogPosition | null);
  'spentPoolKeys'?: (number);
}

export interface GoOnWithoutResponse__Output {
  'voidApprovals': (number);
  'spentRules': (string)[];
  'frozenRules': (string)[];
  'log': (_lastmile_v1_LogPosition__Output | null);
  'spentPoolKeys': (number);
}
