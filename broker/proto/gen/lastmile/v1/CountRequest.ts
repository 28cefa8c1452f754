// Original file: broker/proto/lastmile/v1/audit.proto

import type { EntryFilter as _lastmile_v1_EntryFilter, EntryFilter__Output as _lastmile_v1_EntryFilter__Output } from '../../lastmile/v1/EntryFilter.ts';
import type { Long } from '@grpc/proto-loader';

export interface CountRequest {
  'filter'?: (_lastmile_v1_EntryFilter | null);
  'by'?: (string)[];
  'fromLeaf'?: (number | string | Long);
  'before'?: (number | string | Long);
}

export interface CountRequest__Output {
  'filter': (_lastmile_v1_EntryFilter__Output | null);
  'by': (string)[];
  'fromLeaf': (number);
  'before': (number);
}
