// Original file: broker/proto/lastmile/v1/key_use.proto

import type { RawCiphertext as _lastmile_v1_RawCiphertext, RawCiphertext__Output as _lastmile_v1_RawCiphertext__Output } from '../../lastmile/v1/RawCiphertext.ts';
import type { RequestContext as _lastmile_v1_RequestContext, RequestContext__Output as _lastmile_v1_RequestContext__Output } from '../../lastmile/v1/RequestContext.ts';

export interface ReEncryptRequest {
  'key'?: (string);
  'ciphertext'?: (Buffer | Uint8Array | string);
  'associatedData'?: (Buffer | Uint8Array | string);
  'encryptionContext'?: ({[key: string]: string});
  'raw'?: (_lastmile_v1_RawCiphertext | null);
  'addEncryptionContext'?: (boolean);
  'discard'?: (boolean);
  'dataKey'?: (boolean);
  'requestId'?: (Buffer | Uint8Array | string);
  'waitForApproval'?: (boolean);
  'emergency'?: (boolean);
  'context'?: (_lastmile_v1_RequestContext | null);
}

export interface ReEncryptRequest__Output {
  'key': (string);
  'ciphertext': (Buffer);
  'associatedData': (Buffer);
  'encryptionContext': ({[key: string]: string});
  'raw': (_lastmile_v1_RawCiphertext__Output | null);
  'addEncryptionContext': (boolean);
  'discard': (boolean);
  'dataKey': (boolean);
  'requestId': (Buffer);
  'waitForApproval': (boolean);
  'emergency': (boolean);
  'context': (_lastmile_v1_RequestContext__Output | null);
}
