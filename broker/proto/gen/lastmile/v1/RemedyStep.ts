// Original file: broker/proto/lastmile/v1/admin.proto

import type { Long } from '@grpc/proto-loader';

export interface RemedyStep {
  'command'?: (string);
  'setting'?: (string);
  'untilMs'?: (number | string | Long);
  'page'?: (string);
  'when'?: (string);
  'note'?: (string);
}

export interface RemedyStep__Output {
  'command': (string);
  'setting': (string);
  'untilMs': (number);
  'page': (string);
  'when': (string);
  'note': (string);
}
