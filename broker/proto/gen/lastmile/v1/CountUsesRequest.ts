// Original file: broker/proto/lastmile/v1/audit.proto

import type { Long } from '@grpc/proto-loader';

export interface CountUsesRequest {
  'key'?: (string);
  'version'?: (number);
  'since'?: (string);
  'before'?: (number | string | Long);
}

export interface CountUsesRequest__Output {
  'key': (string);
  'version': (number);
  'since': (string);
  'before': (number);
}
