// Original file: broker/proto/lastmile/v1/key_use.proto

import type { WatchedVersion as _lastmile_v1_WatchedVersion, WatchedVersion__Output as _lastmile_v1_WatchedVersion__Output } from '../../lastmile/v1/WatchedVersion.ts';

export interface WatchedKey {
  'key'?: (string);
  'purpose'?: (string);
  'versions'?: (_lastmile_v1_WatchedVersion)[];
  'needs'?: (string);
  'mayConfirm'?: (boolean);
}

export interface WatchedKey__Output {
  'key': (string);
  'purpose': (string);
  'versions': (_lastmile_v1_WatchedVersion__Output)[];
  'needs': (string);
  'mayConfirm': (boolean);
}
