// Original file: broker/proto/lastmile/v1/audit.proto

import type { Long } from '@grpc/proto-loader';

export interface LogLoss {
  'leaf'?: (number | string | Long);
  'since'?: (string);
  'until'?: (string);
}

export interface LogLoss__Output {
  'leaf': (number);
  'since': (string);
  'until': (string);
}
