// Original file: broker/proto/lastmile/v1/admin.proto

import type { Long } from '@grpc/proto-loader';

export interface DestroyKeyVersionRequest {
  'key'?: (string);
  'version'?: (number);
  'reason'?: (string);
  'abandon'?: (number | string | Long);
  'without'?: (string)[];
  'despiteGaps'?: (boolean);
  'despiteReads'?: (boolean);
  'acceptReads'?: (boolean);
}

export interface DestroyKeyVersionRequest__Output {
  'key': (string);
  'version': (number);
  'reason': (string);
  'abandon': (number);
  'without': (string)[];
  'despiteGaps': (boolean);
  'despiteReads': (boolean);
  'acceptReads': (boolean);
}
