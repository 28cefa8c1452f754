// Original file: broker/proto/lastmile/v1/admin.proto

import type { Long } from '@grpc/proto-loader';

export interface RotationPlanSettings {
  'selectors'?: (string)[];
  'overlapSeconds'?: (number | string | Long);
  'keepSeconds'?: (number | string | Long);
  'algorithm'?: (string);
  'verifiersChecked'?: (string);
  'noWait'?: (boolean);
  'atMost'?: (number);
  'deadline'?: (string);
  'withUnknown'?: (boolean);
  'again'?: (boolean);
  'overruleWorkloads'?: (boolean);
  '_overlapSeconds'?: "overlapSeconds";
  '_keepSeconds'?: "keepSeconds";
}

export interface RotationPlanSettings__Output {
  'selectors': (string)[];
  'overlapSeconds'?: (number);
  'keepSeconds'?: (number);
  'algorithm': (string);
  'verifiersChecked': (string);
  'noWait': (boolean);
  'atMost': (number);
  'deadline': (string);
  'withUnknown': (boolean);
  'again': (boolean);
  'overruleWorkloads': (boolean);
  '_overlapSeconds'?: "overlapSeconds";
  '_keepSeconds'?: "keepSeconds";
}
