// Original file: broker/proto/lastmile/v1/audit.proto

import type { Long } from '@grpc/proto-loader';

export interface GetEvidenceResponse {
  'kind'?: (string);
  'content'?: (Buffer | Uint8Array | string);
  'leafIndex'?: (number | string | Long);
  'workload'?: (string);
}

export interface GetEvidenceResponse__Output {
  'kind': (string);
  'content': (Buffer);
  'leafIndex': (number);
  'workload': (string);
}
