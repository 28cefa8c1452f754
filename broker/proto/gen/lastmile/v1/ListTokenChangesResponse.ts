// Original file: broker/proto/lastmile/v1/admin.proto

import type { TokenChange as _lastmile_v1_TokenChange, TokenChange__Output as _lastmile_v1_TokenChange__Output } from '../../lastmile/v1/TokenChange.ts';

export interface ListTokenChangesResponse {
  'tokens'?: (_lastmile_v1_TokenChange)[];
}

export interface ListTokenChangesResponse__Output {
  'tokens': (_lastmile_v1_TokenChange__Output)[];
}
