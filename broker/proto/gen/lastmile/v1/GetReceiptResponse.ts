// Original file: broker/proto/lastmile/v1/key_use.proto

import type { CitedEntry as _lastmile_v1_CitedEntry, CitedEntry__Output as _lastmile_v1_CitedEntry__Output } from '../../lastmile/v1/CitedEntry.ts';

export interface GetReceiptResponse {
  'receipt'?: (string);
  'entry'?: (Buffer | Uint8Array | string);
  'leafHash'?: (Buffer | Uint8Array | string);
  'approvalRequest'?: (_lastmile_v1_CitedEntry | null);
  'votes'?: (_lastmile_v1_CitedEntry)[];
  'manifest'?: (Buffer | Uint8Array | string);
}

export interface GetReceiptResponse__Output {
  'receipt': (string);
  'entry': (Buffer);
  'leafHash': (Buffer);
  'approvalRequest': (_lastmile_v1_CitedEntry__Output | null);
  'votes': (_lastmile_v1_CitedEntry__Output)[];
  'manifest': (Buffer);
}
