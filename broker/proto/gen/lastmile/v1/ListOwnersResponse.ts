// Original file: broker/proto/lastmile/v1/admin.proto

import type { TenantRecord as _lastmile_v1_TenantRecord, TenantRecord__Output as _lastmile_v1_TenantRecord__Output } from '../../lastmile/v1/TenantRecord.ts';
import type { Owned as _lastmile_v1_Owned, Owned__Output as _lastmile_v1_Owned__Output } from '../../lastmile/v1/Owned.ts';

export interface ListOwnersResponse {
  'tenants'?: (_lastmile_v1_TenantRecord)[];
  'keys'?: (_lastmile_v1_Owned)[];
  'rules'?: (_lastmile_v1_Owned)[];
}

export interface ListOwnersResponse__Output {
  'tenants': (_lastmile_v1_TenantRecord__Output)[];
  'keys': (_lastmile_v1_Owned__Output)[];
  'rules': (_lastmile_v1_Owned__Output)[];
}
