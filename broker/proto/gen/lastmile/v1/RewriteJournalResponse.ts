// Original file: broker/proto/lastmile/v1/admin.proto

import type { LogPosition as _lastmile_v1_LogPosition, LogPosition__Output as _lastmile_v1_LogPosition__Output } from '../../lastmile/v1/LogPosition.ts';
import type { Long } from '@grpc/proto-loader';

export interface RewriteJournalResponse {
  'version'?: (number | string | Long);
  'log'?: (_lastmile_v1_LogPosition | null);
}

export interface RewriteJournalResponse__Output {
  'version': (number);
  'log': (_lastmile_v1_LogPosition__Output | null);
}
