// Original file: broker/proto/lastmile/v1/admin.proto

import type { Long } from '@grpc/proto-loader';

export interface SinkStatus {
  'name'?: (string);
  'format'?: (string);
  'isMandatory'?: (boolean);
  'state'?: (string);
  'nextLeaf'?: (number | string | Long);
  'waiting'?: (number | string | Long);
  'lagSeconds'?: (number | string | Long);
  'queueBytes'?: (number | string | Long);
  'failure'?: (string);
  'missed'?: (number | string | Long);
}

export interface SinkStatus__Output {
  'name': (string);
  'format': (string);
  'isMandatory': (boolean);
  'state': (string);
  'nextLeaf': (number);
  'waiting': (number);
  'lagSeconds': (number);
  'queueBytes': (number);
  'failure': (string);
  'missed': (number);
}
