// Original file: broker/proto/lastmile/v1/common.proto

import type { Confirmation as _lastmile_v1_Confirmation, Confirmation__Output as _lastmile_v1_Confirmation__Output } from '../../lastmile/v1/Confirmation.ts';

export interface Confirmed {
  'staleness'?: (string);
  'caveat'?: (string);
  'confirmation'?: (_lastmile_v1_Confirmation | null);
}

export interface Confirmed__Output {
  'staleness': (string);
  'caveat': (string);
  'confirmation': (_lastmile_v1_Confirmation__Output | null);
}
