// Original file: broker/proto/lastmile/v1/key_use.proto

import type { LogPosition as _lastmile_v1_LogPosition, LogPosition__Output as _lastmile_v1_LogPosition__Output } from '../../lastmile/v1/LogPosition.ts';

export interface GenerateDataKeyResponse {
  'plaintext'?: (Buffer | Uint8Array | string);
  'wrapped'?: (Buffer | Uint8Array | string);
  'version'?: (number);
  'log'?: (_lastmile_v1_LogPosition | null);
  'sealedPlaintext'?: (string);
  'encryptionContextBound'?: (boolean);
  'shared'?: (boolean);
  'cacheable'?: (boolean);
}

export interface GenerateDataKeyResponse__Output {
  'plaintext': (Buffer);
  'wrapped': (Buffer);
  'version': (number);
  'log': (_lastmile_v1_LogPosition__Output | null);
  'sealedPlaintext': (string);
  'encryptionContextBound': (boolean);
  'shared': (boolean);
  'cacheable': (boolean);
}
