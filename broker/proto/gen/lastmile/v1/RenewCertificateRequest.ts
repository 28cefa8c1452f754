// Original file: broker/proto/lastmile/v1/attestation.proto

import type { Long } from '@grpc/proto-loader';

export interface RenewCertificateRequest {
  'publicKey'?: (Buffer | Uint8Array | string);
  'oldKeySignature'?: (Buffer | Uint8Array | string);
  'newKeySignature'?: (Buffer | Uint8Array | string);
  'clientTimeMs'?: (number | string | Long);
  'trustedRoots'?: (string)[];
  'requireValidAtClientTime'?: (boolean);
}

export interface RenewCertificateRequest__Output {
  'publicKey': (Buffer);
  'oldKeySignature': (Buffer);
  'newKeySignature': (Buffer);
  'clientTimeMs': (number);
  'trustedRoots': (string)[];
  'requireValidAtClientTime': (boolean);
}
