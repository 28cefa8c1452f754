// Original file: broker/proto/lastmile/v1/admin.proto

import type { RemovedClusterMember as _lastmile_v1_RemovedClusterMember, RemovedClusterMember__Output as _lastmile_v1_RemovedClusterMember__Output } from '../../lastmile/v1/RemovedClusterMember.ts';
import type { LogPosition as _lastmile_v1_LogPosition, LogPosition__Output as _lastmile_v1_LogPosition__Output } from '../../lastmile/v1/LogPosition.ts';

export interface RemoveClusterMemberResponse {
  'removed'?: (_lastmile_v1_RemovedClusterMember | null);
  'log'?: (_lastmile_v1_LogPosition | null);
}

export interface RemoveClusterMemberResponse__Output {
  'removed': (_lastmile_v1_RemovedClusterMember__Output | null);
  'log': (_lastmile_v1_LogPosition__Output | null);
}
