// Original file: broker/proto/lastmile/v1/admin.proto

import type { Long } from '@grpc/proto-loader';

export interface RebuildAuditIndexResponse {
  'continueFrom'?: (number | string | Long);
  'logSize'?: (number | string | Long);
}

export interface RebuildAuditIndexResponse__Output {
  'continueFrom': (number);
  'logSize': (number);
}
