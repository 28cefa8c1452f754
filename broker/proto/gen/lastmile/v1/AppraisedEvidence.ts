// Original file: broker/proto/lastmile/v1/attestation.proto

import type { Long } from '@grpc/proto-loader';

export interface AppraisedEvidence {
  'kind'?: (string);
  'strength'?: (string);
  'issuer'?: (string);
  'sub'?: (string);
  'claims'?: ({[key: string]: string});
  'issuedAtMs'?: (number | string | Long);
  'bearer'?: (boolean);
  'digest'?: (string);
}

export interface AppraisedEvidence__Output {
  'kind': (string);
  'strength': (string);
  'issuer': (string);
  'sub': (string);
  'claims': ({[key: string]: string});
  'issuedAtMs': (number);
  'bearer': (boolean);
  'digest': (string);
}
