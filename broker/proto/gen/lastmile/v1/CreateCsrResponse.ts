// Original file: broker/proto/lastmile/v1/admin.proto

import type { Csr as _lastmile_v1_Csr, Csr__Output as _lastmile_v1_Csr__Output } from '../../lastmile/v1/Csr.ts';
import type { LogPosition as _lastmile_v1_LogPosition, LogPosition__Output as _lastmile_v1_LogPosition__Output } from '../../lastmile/v1/LogPosition.ts';

export interface CreateCsrResponse {
  'version'?: (number);
  'requests'?: (_lastmile_v1_Csr)[];
  'log'?: (_lastmile_v1_LogPosition | null);
}

export interface CreateCsrResponse__Output {
  'version': (number);
  'requests': (_lastmile_v1_Csr__Output)[];
  'log': (_lastmile_v1_LogPosition__Output | null);
}
