// Original file: broker/proto/lastmile/v1/admin.proto

import type { UnknownObject as _lastmile_v1_UnknownObject, UnknownObject__Output as _lastmile_v1_UnknownObject__Output } from '../../lastmile/v1/UnknownObject.ts';
import type { UnsearchedToken as _lastmile_v1_UnsearchedToken, UnsearchedToken__Output as _lastmile_v1_UnsearchedToken__Output } from '../../lastmile/v1/UnsearchedToken.ts';

export interface ListUnknownVersionsResponse {
  'objects'?: (_lastmile_v1_UnknownObject)[];
  'unsearched'?: (_lastmile_v1_UnsearchedToken)[];
  'ofOtherKeys'?: (_lastmile_v1_UnknownObject)[];
}

export interface ListUnknownVersionsResponse__Output {
  'objects': (_lastmile_v1_UnknownObject__Output)[];
  'unsearched': (_lastmile_v1_UnsearchedToken__Output)[];
  'ofOtherKeys': (_lastmile_v1_UnknownObject__Output)[];
}
