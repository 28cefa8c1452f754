// Original file: broker/proto/lastmile/v1/audit.proto

import type { UseTotal as _lastmile_v1_UseTotal, UseTotal__Output as _lastmile_v1_UseTotal__Output } from '../../lastmile/v1/UseTotal.ts';
import type { LogStart as _lastmile_v1_LogStart, LogStart__Output as _lastmile_v1_LogStart__Output } from '../../lastmile/v1/LogStart.ts';
import type { FormerMemberLog as _lastmile_v1_FormerMemberLog, FormerMemberLog__Output as _lastmile_v1_FormerMemberLog__Output } from '../../lastmile/v1/FormerMemberLog.ts';
import type { Long } from '@grpc/proto-loader';

export interface CountUsesResponse {
  'totals'?: (_lastmile_v1_UseTotal)[];
  'continueBefore'?: (number | string | Long);
  'scoped'?: (boolean);
  'start'?: (_lastmile_v1_LogStart | null);
  'otherOrigins'?: (string)[];
  'formerMembers'?: (_lastmile_v1_FormerMemberLog)[];
}

export interface CountUsesResponse__Output {
  'totals': (_lastmile_v1_UseTotal__Output)[];
  'continueBefore': (number);
  'scoped': (boolean);
  'start': (_lastmile_v1_LogStart__Output | null);
  'otherOrigins': (string)[];
  'formerMembers': (_lastmile_v1_FormerMemberLog__Output)[];
}
