// Original file: broker/proto/lastmile/v1/admin.proto

import type { FinalVersionTotals as _lastmile_v1_FinalVersionTotals, FinalVersionTotals__Output as _lastmile_v1_FinalVersionTotals__Output } from '../../lastmile/v1/FinalVersionTotals.ts';
import type { Long } from '@grpc/proto-loader';

export interface RecordFinalLogRequest {
  'origin'?: (string);
  'reason'?: (string);
  'lost'?: (boolean);
  'size'?: (number | string | Long);
  'root'?: (string);
  'completeSince'?: (string);
  'totals'?: (_lastmile_v1_FinalVersionTotals)[];
  'more'?: (boolean);
  'versions'?: (number);
}

export interface RecordFinalLogRequest__Output {
  'origin': (string);
  'reason': (string);
  'lost': (boolean);
  'size': (number);
  'root': (string);
  'completeSince': (string);
  'totals': (_lastmile_v1_FinalVersionTotals__Output)[];
  'more': (boolean);
  'versions': (number);
}
