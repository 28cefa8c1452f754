// Original file: broker/proto/lastmile/v1/key_use.proto

import type { SignatureFormat as _lastmile_v1_SignatureFormat, SignatureFormat__Output as _lastmile_v1_SignatureFormat__Output } from '../../lastmile/v1/SignatureFormat.ts';
import type { RequestContext as _lastmile_v1_RequestContext, RequestContext__Output as _lastmile_v1_RequestContext__Output } from '../../lastmile/v1/RequestContext.ts';

export interface VerifyRequest {
  'key'?: (string);
  'version'?: (number);
  'algorithm'?: (string);
  'message'?: (Buffer | Uint8Array | string);
  'digest'?: (Buffer | Uint8Array | string);
  'signature'?: (Buffer | Uint8Array | string);
  'signatureFormat'?: (_lastmile_v1_SignatureFormat);
  'requestId'?: (Buffer | Uint8Array | string);
  'context'?: (_lastmile_v1_RequestContext | null);
  'content'?: "message"|"digest";
}

export interface VerifyRequest__Output {
  'key': (string);
  'version': (number);
  'algorithm': (string);
  'message'?: (Buffer);
  'digest'?: (Buffer);
  'signature': (Buffer);
  'signatureFormat': (_lastmile_v1_SignatureFormat__Output);
  'requestId': (Buffer);
  'context': (_lastmile_v1_RequestContext__Output | null);
  'content'?: "message"|"digest";
}
