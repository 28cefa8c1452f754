// Original file: broker/proto/lastmile/v1/audit.proto

import type { ReconciledKey as _lastmile_v1_ReconciledKey, ReconciledKey__Output as _lastmile_v1_ReconciledKey__Output } from '../../lastmile/v1/ReconciledKey.ts';

export interface ReconciledToken {
  'name'?: (string);
  'serial'?: (string);
  'source'?: (string);
  'since'?: (string);
  'until'?: (string);
  'keys'?: (_lastmile_v1_ReconciledKey)[];
}

export interface ReconciledToken__Output {
  'name': (string);
  'serial': (string);
  'source': (string);
  'since': (string);
  'until': (string);
  'keys': (_lastmile_v1_ReconciledKey__Output)[];
}
