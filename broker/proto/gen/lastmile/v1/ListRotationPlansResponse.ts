// Original file: broker/proto/lastmile/v1/admin.proto

import type { RotationPlan as _lastmile_v1_RotationPlan, RotationPlan__Output as _lastmile_v1_RotationPlan__Output } from '../../lastmile/v1/RotationPlan.ts';

export interface ListRotationPlansResponse {
  'plans'?: (_lastmile_v1_RotationPlan)[];
}

export interface ListRotationPlansResponse__Output {
  'plans': (_lastmile_v1_RotationPlan__Output)[];
}
