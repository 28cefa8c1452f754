// Original file: broker/proto/lastmile/v1/audit.proto

import type { Long } from '@grpc/proto-loader';

export interface EntryGroup {
  'values'?: (string)[];
  'count'?: (number | string | Long);
  'firstAt'?: (string);
  'lastAt'?: (string);
  'firstLeaf'?: (number | string | Long);
  'lastLeaf'?: (number | string | Long);
}

export interface EntryGroup__Output {
  'values': (string)[];
  'count': (number);
  'firstAt': (string);
  'lastAt': (string);
  'firstLeaf': (number);
  'lastLeaf': (number);
}
