// Original file: broker/proto/lastmile/v1/admin.proto

import type { TokenObject as _lastmile_v1_TokenObject, TokenObject__Output as _lastmile_v1_TokenObject__Output } from '../../lastmile/v1/TokenObject.ts';

export interface ListTokenObjectsResponse {
  'objects'?: (_lastmile_v1_TokenObject)[];
  'cursor'?: (string);
}

export interface ListTokenObjectsResponse__Output {
  'objects': (_lastmile_v1_TokenObject__Output)[];
  'cursor': (string);
}
