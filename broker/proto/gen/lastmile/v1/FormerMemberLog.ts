// Original file: broker/proto/lastmile/v1/audit.proto

import type { Long } from '@grpc/proto-loader';

export interface FormerMemberLog {
  'origin'?: (string);
  'leftAt'?: (string);
  'hasNeverRun'?: (boolean);
  'heartbeatSize'?: (number | string | Long);
  'heartbeatTreeSize'?: (number | string | Long);
  'heartbeatRoot'?: (string);
  'finalSize'?: (number | string | Long);
  'finalRoot'?: (string);
  'completeSince'?: (string);
  'isLost'?: (boolean);
}

export interface FormerMemberLog__Output {
  'origin': (string);
  'leftAt': (string);
  'hasNeverRun': (boolean);
  'heartbeatSize': (number);
  'heartbeatTreeSize': (number);
  'heartbeatRoot': (string);
  'finalSize': (number);
  'finalRoot': (string);
  'completeSince': (string);
  'isLost': (boolean);
}
