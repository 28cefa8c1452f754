// Original file: broker/proto/lastmile/v1/admin.proto

import type { ClusterMember as _lastmile_v1_ClusterMember, ClusterMember__Output as _lastmile_v1_ClusterMember__Output } from '../../lastmile/v1/ClusterMember.ts';
import type { RemovedClusterMember as _lastmile_v1_RemovedClusterMember, RemovedClusterMember__Output as _lastmile_v1_RemovedClusterMember__Output } from '../../lastmile/v1/RemovedClusterMember.ts';
import type { LogPosition as _lastmile_v1_LogPosition, LogPosition__Output as _lastmile_v1_LogPosition__Output } from '../../lastmile/v1/LogPosition.ts';
import type { Long } from '@grpc/proto-loader';

export interface AddClusterMemberResponse {
  'members'?: (_lastmile_v1_ClusterMember)[];
  'addedAt'?: (number | string | Long);
  'removed'?: (_lastmile_v1_RemovedClusterMember | null);
  'log'?: (_lastmile_v1_LogPosition | null);
  'unchanged'?: (boolean);
}

export interface AddClusterMemberResponse__Output {
  'members': (_lastmile_v1_ClusterMember__Output)[];
  'addedAt': (number);
  'removed': (_lastmile_v1_RemovedClusterMember__Output | null);
  'log': (_lastmile_v1_LogPosition__Output | null);
  'unchanged': (boolean);
}
