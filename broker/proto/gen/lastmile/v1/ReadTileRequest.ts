// Original file: broker/proto/lastmile/v1/audit.proto

import type { Long } from '@grpc/proto-loader';

export interface ReadTileRequest {
  'path'?: (string);
  'offset'?: (number | string | Long);
  'maxBytes'?: (number);
}

export interface ReadTileRequest__Output {
  'path': (string);
  'offset': (number);
  'maxBytes': (number);
}
