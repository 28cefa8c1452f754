// Original file: broker/proto/lastmile/v1/admin.proto

import type { LogPosition as _lastmile_v1_LogPosition, LogPosition__Output as _lastmile_v1_LogPosition__Output } from '../../lastmile/v1/LogPosition.ts';
import type { WeakenedQuorum as _lastmile_v1_WeakenedQuorum, WeakenedQuorum__Output as _lastmile_v1_WeakenedQuorum__Output } from '../../lastmile/v1/WeakenedQuorum.ts';

export interface ProposePolicyResponse {
  'policyHash'?: (string);
  'approval'?: (string);
  'approved'?: (boolean);
  'differences'?: (string)[];
  'log'?: (_lastmile_v1_LogPosition | null);
  'possibleGain'?: (string);
  'weakened'?: (_lastmile_v1_WeakenedQuorum)[];
}

export interface ProposePolicyResponse__Output {
  'policyHash': (string);
  'approval': (string);
  'approved': (boolean);
  'differences': (string)[];
  'log': (_lastmile_v1_LogPosition__Output | null);
  'possibleGain': (string);
  'weakened': (_lastmile_v1_WeakenedQuorum__Output)[];
}
