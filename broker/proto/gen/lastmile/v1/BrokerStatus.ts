// Original file: broker/proto/lastmile/v1/admin.proto

import type { Long } from '@grpc/proto-loader';

export interface BrokerStatus {
  'origin'?: (string);
  'state'?: (string);
  'silentMs'?: (number | string | Long);
  'viewVersion'?: (number | string | Long);
  'viewAgeMs'?: (number | string | Long);
  'graceMs'?: (number | string | Long);
  'clockAheadMs'?: (number | string | Long);
  'version'?: (string);
  'policyHash'?: (string);
  'obstacle'?: (string);
  'notServing'?: (string)[];
  'unsent'?: (number);
  '_viewAgeMs'?: "viewAgeMs";
}

export interface BrokerStatus__Output {
  'origin': (string);
  'state': (string);
  'silentMs': (number);
  'viewVersion': (number);
  'viewAgeMs'?: (number);
  'graceMs': (number);
  'clockAheadMs': (number);
  'version': (string);
  'policyHash': (string);
  'obstacle': (string);
  'notServing': (string)[];
  'unsent': (number);
  '_viewAgeMs'?: "viewAgeMs";
}
