// Original file: broker/proto/lastmile/v1/key_use.proto

import type { RequestContext as _lastmile_v1_RequestContext, RequestContext__Output as _lastmile_v1_RequestContext__Output } from '../../lastmile/v1/RequestContext.ts';

export interface VerifyMacRequest {
  'key'?: (string);
  'version'?: (number);
  'algorithm'?: (string);
  'message'?: (Buffer | Uint8Array | string);
  'mac'?: (Buffer | Uint8Array | string);
  'requestId'?: (Buffer | Uint8Array | string);
  'context'?: (_lastmile_v1_RequestContext | null);
}

export interface VerifyMacRequest__Output {
  'key': (string);
  'version': (number);
  'algorithm': (string);
  'message': (Buffer);
  'mac': (Buffer);
  'requestId': (Buffer);
  'context': (_lastmile_v1_RequestContext__Output | null);
}
