// Original file: broker/proto/lastmile/v1/admin.proto

import type { KeyVersion as _lastmile_v1_KeyVersion, KeyVersion__Output as _lastmile_v1_KeyVersion__Output } from '../../lastmile/v1/KeyVersion.ts';
import type { PoolKeyStatus as _lastmile_v1_PoolKeyStatus, PoolKeyStatus__Output as _lastmile_v1_PoolKeyStatus__Output } from '../../lastmile/v1/PoolKeyStatus.ts';

export interface ListKeyVersionsResponse {
  'keys'?: (_lastmile_v1_KeyVersion)[];
  'poolKeys'?: (_lastmile_v1_PoolKeyStatus)[];
  'logKey'?: (string);
}

export interface ListKeyVersionsResponse__Output {
  'keys': (_lastmile_v1_KeyVersion__Output)[];
  'poolKeys': (_lastmile_v1_PoolKeyStatus__Output)[];
  'logKey': (string);
}
