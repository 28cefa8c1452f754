// Original file: broker/proto/lastmile/v1/admin.proto

import type { FormerMemberLog as _lastmile_v1_FormerMemberLog, FormerMemberLog__Output as _lastmile_v1_FormerMemberLog__Output } from '../../lastmile/v1/FormerMemberLog.ts';

export interface ListFormerMembersResponse {
  'members'?: (_lastmile_v1_FormerMemberLog)[];
}

export interface ListFormerMembersResponse__Output {
  'members': (_lastmile_v1_FormerMemberLog__Output)[];
}
