// Original file: broker/proto/lastmile/v1/audit.proto

import type { LogLoss as _lastmile_v1_LogLoss, LogLoss__Output as _lastmile_v1_LogLoss__Output } from '../../lastmile/v1/LogLoss.ts';
import type { AcceptedGap as _lastmile_v1_AcceptedGap, AcceptedGap__Output as _lastmile_v1_AcceptedGap__Output } from '../../lastmile/v1/AcceptedGap.ts';
import type { Long } from '@grpc/proto-loader';

export interface LogStart {
  'prunedBefore'?: (number | string | Long);
  'retainedSince'?: (string);
  'restoredAt'?: (string);
  'predecessor'?: (string);
  'knownUntil'?: (string);
  'losses'?: (_lastmile_v1_LogLoss)[];
  'origin'?: (string);
  'acceptedGaps'?: (_lastmile_v1_AcceptedGap)[];
  'uncomparedUntil'?: (string);
}

export interface LogStart__Output {
  'prunedBefore': (number);
  'retainedSince': (string);
  'restoredAt': (string);
  'predecessor': (string);
  'knownUntil': (string);
  'losses': (_lastmile_v1_LogLoss__Output)[];
  'origin': (string);
  'acceptedGaps': (_lastmile_v1_AcceptedGap__Output)[];
  'uncomparedUntil': (string);
}
