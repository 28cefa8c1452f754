// Original file: broker/proto/lastmile/v1/audit.proto

import type { Long } from '@grpc/proto-loader';

export interface ReadTileResponse {
  'content'?: (Buffer | Uint8Array | string);
  'remaining'?: (number | string | Long);
}

export interface ReadTileResponse__Output {
  'content': (Buffer);
  'remaining': (number);
}
