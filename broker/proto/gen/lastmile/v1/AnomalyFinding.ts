// Original file: broker/proto/lastmile/v1/audit.proto

import type { Long } from '@grpc/proto-loader';

export interface AnomalyFinding {
  'id'?: (string);
  'signal'?: (string);
  'workload'?: (string);
  'key'?: (string);
  'text'?: (string);
  'count'?: (number | string | Long);
  'firstAt'?: (string);
  'lastAt'?: (string);
  'leaves'?: (number | string | Long)[];
  'leafIndex'?: (number | string | Long);
  'frozen'?: (boolean);
  'acknowledged'?: (boolean);
  'acknowledgedBy'?: (string);
  'acknowledgedAt'?: (string);
  'acknowledgedReason'?: (string);
  'misuse'?: (boolean);
  'severity'?: (string);
  'alertReason'?: (string);
  'notified'?: (string)[];
  'expected'?: (string);
  'network'?: (string);
}

export interface AnomalyFinding__Output {
  'id': (string);
  'signal': (string);
  'workload': (string);
  'key': (string);
  'text': (string);
  'count': (number);
  'firstAt': (string);
  'lastAt': (string);
  'leaves': (number)[];
  'leafIndex': (number);
  'frozen': (boolean);
  'acknowledged': (boolean);
  'acknowledgedBy': (string);
  'acknowledgedAt': (string);
  'acknowledgedReason': (string);
  'misuse': (boolean);
  'severity': (string);
  'alertReason': (string);
  'notified': (string)[];
  'expected': (string);
  'network': (string);
}
