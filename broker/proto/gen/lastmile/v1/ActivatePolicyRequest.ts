// Original file: broker/proto/lastmile/v1/admin.proto

import type { PolicyStagePlan as _lastmile_v1_PolicyStagePlan, PolicyStagePlan__Output as _lastmile_v1_PolicyStagePlan__Output } from '../../lastmile/v1/PolicyStagePlan.ts';

export interface ActivatePolicyRequest {
  'policyHash'?: (string);
  'reason'?: (string);
  'stages'?: (_lastmile_v1_PolicyStagePlan | null);
  'atOnce'?: (boolean);
  'override'?: (string);
}

export interface ActivatePolicyRequest__Output {
  'policyHash': (string);
  'reason': (string);
  'stages': (_lastmile_v1_PolicyStagePlan__Output | null);
  'atOnce': (boolean);
  'override': (string);
}
