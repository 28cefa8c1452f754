// Original file: broker/proto/lastmile/v1/audit.proto

import type { LoggedEntry as _lastmile_v1_LoggedEntry, LoggedEntry__Output as _lastmile_v1_LoggedEntry__Output } from '../../lastmile/v1/LoggedEntry.ts';
import type { Long } from '@grpc/proto-loader';

export interface TailResponse {
  'entries'?: (_lastmile_v1_LoggedEntry)[];
  'continueFrom'?: (number | string | Long);
  'prunedBefore'?: (number | string | Long);
  'logSize'?: (number | string | Long);
}

export interface TailResponse__Output {
  'entries': (_lastmile_v1_LoggedEntry__Output)[];
  'continueFrom': (number);
  'prunedBefore': (number);
  'logSize': (number);
}
