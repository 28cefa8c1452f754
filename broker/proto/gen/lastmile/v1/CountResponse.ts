// Original file: broker/proto/lastmile/v1/audit.proto

import type { EntryGroup as _lastmile_v1_EntryGroup, EntryGroup__Output as _lastmile_v1_EntryGroup__Output } from '../../lastmile/v1/EntryGroup.ts';
import type { LogStart as _lastmile_v1_LogStart, LogStart__Output as _lastmile_v1_LogStart__Output } from '../../lastmile/v1/LogStart.ts';
import type { FormerMemberLog as _lastmile_v1_FormerMemberLog, FormerMemberLog__Output as _lastmile_v1_FormerMemberLog__Output } from '../../lastmile/v1/FormerMemberLog.ts';
import type { Long } from '@grpc/proto-loader';

export interface CountResponse {
  'groups'?: (_lastmile_v1_EntryGroup)[];
  'total'?: (number | string | Long);
  'continueBefore'?: (number | string | Long);
  'logSize'?: (number | string | Long);
  'prunedBefore'?: (number | string | Long);
  'scoped'?: (boolean);
  'otherOrigins'?: (string)[];
  'start'?: (_lastmile_v1_LogStart | null);
  'formerMembers'?: (_lastmile_v1_FormerMemberLog)[];
}

export interface CountResponse__Output {
  'groups': (_lastmile_v1_EntryGroup__Output)[];
  'total': (number);
  'continueBefore': (number);
  'logSize': (number);
  'prunedBefore': (number);
  'scoped': (boolean);
  'otherOrigins': (string)[];
  'start': (_lastmile_v1_LogStart__Output | null);
  'formerMembers': (_lastmile_v1_FormerMemberLog__Output)[];
}
