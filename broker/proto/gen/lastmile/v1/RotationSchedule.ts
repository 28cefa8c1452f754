// Original file: broker/proto/lastmile/v1/admin.proto

import type { Long } from '@grpc/proto-loader';

export interface RotationSchedule {
  'policyEntry'?: (string);
  'every'?: (string);
  'afterUses'?: (number | string | Long);
  'windows'?: (string);
  'dueAt'?: (string);
  'awaitsRotation'?: (boolean);
  'windowsEnded'?: (boolean);
}

export interface RotationSchedule__Output {
  'policyEntry': (string);
  'every': (string);
  'afterUses': (number);
  'windows': (string);
  'dueAt': (string);
  'awaitsRotation': (boolean);
  'windowsEnded': (boolean);
}
