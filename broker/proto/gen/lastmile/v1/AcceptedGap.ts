// Original file: broker/proto/lastmile/v1/audit.proto

import type { Long } from '@grpc/proto-loader';

export interface AcceptedGap {
  'origin'?: (string);
  'since'?: (string);
  'until'?: (string);
  'by'?: (string);
  'at'?: (string);
  'leaf'?: (number | string | Long);
  'reason'?: (string);
}

export interface AcceptedGap__Output {
  'origin': (string);
  'since': (string);
  'until': (string);
  'by': (string);
  'at': (string);
  'leaf': (number);
  'reason': (string);
}
