// Original file: broker/proto/lastmile/v1/audit.proto

import type { EntryCondition as _lastmile_v1_EntryCondition, EntryCondition__Output as _lastmile_v1_EntryCondition__Output } from '../../lastmile/v1/EntryCondition.ts';
import type { EntryFilter as _lastmile_v1_EntryFilter, EntryFilter__Output as _lastmile_v1_EntryFilter__Output } from '../../lastmile/v1/EntryFilter.ts';

export interface EntryFilter {
  'conditions'?: (_lastmile_v1_EntryCondition)[];
  'since'?: (string);
  'until'?: (string);
  'allOf'?: (_lastmile_v1_EntryFilter)[];
  'anyOf'?: (_lastmile_v1_EntryFilter)[];
  'noneOf'?: (_lastmile_v1_EntryFilter)[];
}

export interface EntryFilter__Output {
  'conditions': (_lastmile_v1_EntryCondition__Output)[];
  'since': (string);
  'until': (string);
  'allOf': (_lastmile_v1_EntryFilter__Output)[];
  'anyOf': (_lastmile_v1_EntryFilter__Output)[];
  'noneOf': (_lastmile_v1_EntryFilter__Output)[];
}
