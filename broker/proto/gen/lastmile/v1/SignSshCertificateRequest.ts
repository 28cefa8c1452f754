// Original file: broker/proto/lastmile/v1/key_use.proto

import type { RequestContext as _lastmile_v1_RequestContext, RequestContext__Output as _lastmile_v1_RequestContext__Output } from '../../lastmile/v1/RequestContext.ts';

export interface SignSshCertificateRequest {
  'key'?: (string);
  'version'?: (number);
  'algorithm'?: (string);
  'publicKey'?: (string);
  'type'?: (string);
  'principals'?: (string)[];
  'lifetimeSeconds'?: (number);
  'keyId'?: (string);
  'extensions'?: (string)[];
  'criticalOptions'?: (string)[];
  'requestId'?: (Buffer | Uint8Array | string);
  'waitForApproval'?: (boolean);
  'emergency'?: (boolean);
  'context'?: (_lastmile_v1_RequestContext | null);
}

export interface SignSshCertificateRequest__Output {
  'key': (string);
  'version': (number);
  'algorithm': (string);
  'publicKey': (string);
  'type': (string);
  'principals': (string)[];
  'lifetimeSeconds': (number);
  'keyId': (string);
  'extensions': (string)[];
  'criticalOptions': (string)[];
  'requestId': (Buffer);
  'waitForApproval': (boolean);
  'emergency': (boolean);
  'context': (_lastmile_v1_RequestContext__Output | null);
}
