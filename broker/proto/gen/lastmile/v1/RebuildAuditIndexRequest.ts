// Original file: broker/proto/lastmile/v1/admin.proto

import type { Long } from '@grpc/proto-loader';

export interface RebuildAuditIndexRequest {
  'fromLeaf'?: (number | string | Long);
}

export interface RebuildAuditIndexRequest__Output {
  'fromLeaf': (number);
}
