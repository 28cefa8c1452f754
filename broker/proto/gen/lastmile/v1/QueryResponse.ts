// Original file: broker/proto/lastmile/v1/audit.proto

import type { LoggedEntry as _lastmile_v1_LoggedEntry, LoggedEntry__Output as _lastmile_v1_LoggedEntry__Output } from '../../lastmile/v1/LoggedEntry.ts';
import type { LogStart as _lastmile_v1_LogStart, LogStart__Output as _lastmile_v1_LogStart__Output } from '../../lastmile/v1/LogStart.ts';
import type { EntryExplanation as _lastmile_v1_EntryExplanation, EntryExplanation__Output as _lastmile_v1_EntryExplanation__Output } from '../../lastmile/v1/EntryExplanation.ts';
import type { MemberAddress as _lastmile_v1_MemberAddress, MemberAddress__Output as _lastmile_v1_MemberAddress__Output } from '../../lastmile/v1/MemberAddress.ts';
import type { FormerMemberLog as _lastmile_v1_FormerMemberLog, FormerMemberLog__Output as _lastmile_v1_FormerMemberLog__Output } from '../../lastmile/v1/FormerMemberLog.ts';
import type { Long } from '@grpc/proto-loader';

export interface QueryResponse {
  'entries'?: (_lastmile_v1_LoggedEntry)[];
  'logSize'?: (number | string | Long);
  'continueBefore'?: (number | string | Long);
  'continueFrom'?: (number | string | Long);
  'total'?: (number | string | Long);
  'totalIsExact'?: (boolean);
  'prunedBefore'?: (number | string | Long);
  'scoped'?: (boolean);
  'origin'?: (string);
  'otherOrigins'?: (string)[];
  'start'?: (_lastmile_v1_LogStart | null);
  'explanation'?: (_lastmile_v1_EntryExplanation | null);
  'otherAddresses'?: (_lastmile_v1_MemberAddress)[];
  'formerMembers'?: (_lastmile_v1_FormerMemberLog)[];
  'enforced'?: (boolean)[];
}

export interface QueryResponse__Output {
  'entries': (_lastmile_v1_LoggedEntry__Output)[];
  'logSize': (number);
  'continueBefore': (number);
  'continueFrom': (number);
  'total': (number);
  'totalIsExact': (boolean);
  'prunedBefore': (number);
  'scoped': (boolean);
  'origin': (string);
  'otherOrigins': (string)[];
  'start': (_lastmile_v1_LogStart__Output | null);
  'explanation': (_lastmile_v1_EntryExplanation__Output | null);
  'otherAddresses': (_lastmile_v1_MemberAddress__Output)[];
  'formerMembers': (_lastmile_v1_FormerMemberLog__Output)[];
  'enforced': (boolean)[];
}
