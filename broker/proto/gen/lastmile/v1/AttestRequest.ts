// Original file: broker/proto/lastmile/v1/attestation.proto

import type { Evidence as _lastmile_v1_Evidence, Evidence__Output as _lastmile_v1_Evidence__Output } from '../../lastmile/v1/Evidence.ts';

export interface AttestRequest {
  'challenge'?: (Buffer | Uint8Array | string);
  'evidence'?: (_lastmile_v1_Evidence)[];
  'subjectToken'?: (_lastmile_v1_Evidence | null);
  'bindToKey'?: (boolean);
  'keySignature'?: (Buffer | Uint8Array | string);
  'statementSubject'?: (string);
}

export interface AttestRequest__Output {
  'challenge': (Buffer);
  'evidence': (_lastmile_v1_Evidence__Output)[];
  'subjectToken': (_lastmile_v1_Evidence__Output | null);
  'bindToKey': (boolean);
  'keySignature': (Buffer);
  'statementSubject': (string);
}
