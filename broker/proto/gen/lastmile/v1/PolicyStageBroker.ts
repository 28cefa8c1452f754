// Original file: broker/proto/lastmile/v1/admin.proto

import type { Long } from '@grpc/proto-loader';

export interface PolicyStageBroker {
  'origin'?: (string);
  'isStaged'?: (boolean);
  'isGone'?: (boolean);
  'requests'?: (number | string | Long);
  'denied'?: (number | string | Long);
  'failed'?: (number | string | Long);
  'typicalMs'?: (number | string);
  'simulated'?: (number | string | Long);
  'nowDenied'?: (number | string | Long);
}

export interface PolicyStageBroker__Output {
  'origin': (string);
  'isStaged': (boolean);
  'isGone': (boolean);
  'requests': (number);
  'denied': (number);
  'failed': (number);
  'typicalMs': (number);
  'simulated': (number);
  'nowDenied': (number);
}
