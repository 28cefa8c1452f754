// Original file: broker/proto/lastmile/v1/audit.proto

import type { Long } from '@grpc/proto-loader';

export interface ReconciledKey {
  'key'?: (string);
  'entries'?: (number | string | Long);
  'own'?: (number | string | Long);
  'worker'?: (number | string | Long);
  'unreported'?: (number | string | Long);
  'token'?: (number | string | Long);
  'excused'?: (number | string | Long);
  'ckaId'?: (string);
}

export interface ReconciledKey__Output {
  'key': (string);
  'entries': (number);
  'own': (number);
  'worker': (number);
  'unreported': (number);
  'token': (number);
  'excused': (number);
  'ckaId': (string);
}
