// Original file: broker/proto/lastmile/v1/admin.proto

import type { Outstanding as _lastmile_v1_Outstanding, Outstanding__Output as _lastmile_v1_Outstanding__Output } from '../../lastmile/v1/Outstanding.ts';
import type { LastRead as _lastmile_v1_LastRead, LastRead__Output as _lastmile_v1_LastRead__Output } from '../../lastmile/v1/LastRead.ts';
import type { TheftRecovery as _lastmile_v1_TheftRecovery, TheftRecovery__Output as _lastmile_v1_TheftRecovery__Output } from '../../lastmile/v1/TheftRecovery.ts';
import type { Long } from '@grpc/proto-loader';

export interface GetOutstandingResponse {
  'total'?: (number | string | Long);
  'workloads'?: (_lastmile_v1_Outstanding)[];
  'unseen'?: (string);
  'historyIncomplete'?: (boolean);
  'exposedDataKeys'?: (number | string | Long);
  'uncountedMembers'?: (string)[];
  'lastRead'?: (_lastmile_v1_LastRead | null);
  'readGaps'?: (string)[];
  'recovery'?: (_lastmile_v1_TheftRecovery | null);
}

export interface GetOutstandingResponse__Output {
  'total': (number);
  'workloads': (_lastmile_v1_Outstanding__Output)[];
  'unseen': (string);
  'historyIncomplete': (boolean);
  'exposedDataKeys': (number);
  'uncountedMembers': (string)[];
  'lastRead': (_lastmile_v1_LastRead__Output | null);
  'readGaps': (string)[];
  'recovery': (_lastmile_v1_TheftRecovery__Output | null);
}
