// Original file: broker/proto/lastmile/v1/admin.proto

import type { RenewalLine as _lastmile_v1_RenewalLine, RenewalLine__Output as _lastmile_v1_RenewalLine__Output } from '../../lastmile/v1/RenewalLine.ts';

export interface RenewalLines {
  'lines'?: (_lastmile_v1_RenewalLine)[];
  'omitted'?: (number);
}

export interface RenewalLines__Output {
  'lines': (_lastmile_v1_RenewalLine__Output)[];
  'omitted': (number);
}
