// Original file: broker/proto/lastmile/v1/attestation.proto

import type { AppraisedEvidence as _lastmile_v1_AppraisedEvidence, AppraisedEvidence__Output as _lastmile_v1_AppraisedEvidence__Output } from '../../lastmile/v1/AppraisedEvidence.ts';
import type { Long } from '@grpc/proto-loader';

export interface Identity {
  'spiffeId'?: (string);
  'credentialSha256'?: (string);
  'notAfterMs'?: (number | string | Long);
  'evidence'?: (_lastmile_v1_AppraisedEvidence)[];
  'subject'?: (string);
  'subjectEvidence'?: (_lastmile_v1_AppraisedEvidence | null);
  'priorActors'?: (string)[];
}

export interface Identity__Output {
  'spiffeId': (string);
  'credentialSha256': (string);
  'notAfterMs': (number);
  'evidence': (_lastmile_v1_AppraisedEvidence__Output)[];
  'subject': (string);
  'subjectEvidence': (_lastmile_v1_AppraisedEvidence__Output | null);
  'priorActors': (string)[];
}
