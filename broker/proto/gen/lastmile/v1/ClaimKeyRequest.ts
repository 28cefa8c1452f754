// Original file: broker/proto/lastmile/v1/key_use.proto

import type { RequestContext as _lastmile_v1_RequestContext, RequestContext__Output as _lastmile_v1_RequestContext__Output } from '../../lastmile/v1/RequestContext.ts';

export interface ClaimKeyRequest {
  'pool'?: (string);
  'algorithm'?: (string);
  'rsaBits'?: (number);
  'id'?: (Buffer | Uint8Array | string);
  'label'?: (Buffer | Uint8Array | string);
  'release'?: (string);
  'requestId'?: (Buffer | Uint8Array | string);
  'context'?: (_lastmile_v1_RequestContext | null);
}

export interface ClaimKeyRequest__Output {
  'pool': (string);
  'algorithm': (string);
  'rsaBits': (number);
  'id': (Buffer);
  'label': (Buffer);
  'release': (string);
  'requestId': (Buffer);
  'context': (_lastmile_v1_RequestContext__Output | null);
}
