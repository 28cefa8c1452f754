// Original file: broker/proto/lastmile/v1/key_use.proto

import type { PoolKey as _lastmile_v1_PoolKey, PoolKey__Output as _lastmile_v1_PoolKey__Output } from '../../lastmile/v1/PoolKey.ts';

export interface UsableKey {
  'key'?: (string);
  'activeVersion'?: (number);
  'purpose'?: (string);
  'algorithms'?: (string)[];
  'operations'?: (string)[];
  'pool'?: (_lastmile_v1_PoolKey | null);
}

export interface UsableKey__Output {
  'key': (string);
  'activeVersion': (number);
  'purpose': (string);
  'algorithms': (string)[];
  'operations': (string)[];
  'pool': (_lastmile_v1_PoolKey__Output | null);
}
