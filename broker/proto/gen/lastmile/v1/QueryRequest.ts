// Original file: broker/proto/lastmile/v1/audit.proto

import type { EntryFilter as _lastmile_v1_EntryFilter, EntryFilter__Output as _lastmile_v1_EntryFilter__Output } from '../../lastmile/v1/EntryFilter.ts';
import type { Restriction as _lastmile_v1_Restriction, Restriction__Output as _lastmile_v1_Restriction__Output } from '../../lastmile/v1/Restriction.ts';
import type { Long } from '@grpc/proto-loader';

export interface QueryRequest {
  'workload'?: (string);
  'key'?: (string);
  'decision'?: (string);
  'operation'?: (string);
  'since'?: (string);
  'until'?: (string);
  'limit'?: (number);
  'before'?: (number | string | Long);
  'kind'?: (string);
  'credential'?: (string);
  'keyVersion'?: (number);
  'onBehalfOf'?: (string);
  'filter'?: (_lastmile_v1_EntryFilter | null);
  'fromLeaf'?: (number | string | Long);
  'oldestFirst'?: (boolean);
  'withTotal'?: (boolean);
  'explain'?: (boolean);
  'restrictions'?: (_lastmile_v1_Restriction)[];
}

export interface QueryRequest__Output {
  'workload': (string);
  'key': (string);
  'decision': (string);
  'operation': (string);
  'since': (string);
  'until': (string);
  'limit': (number);
  'before': (number);
  'kind': (string);
  'credential': (string);
  'keyVersion': (number);
  'onBehalfOf': (string);
  'filter': (_lastmile_v1_EntryFilter__Output | null);
  'fromLeaf': (number);
  'oldestFirst': (boolean);
  'withTotal': (boolean);
  'explain': (boolean);
  'restrictions': (_lastmile_v1_Restriction__Output)[];
}
