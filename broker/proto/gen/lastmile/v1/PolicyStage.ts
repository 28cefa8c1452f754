// Original file: broker/proto/lastmile/v1/admin.proto

import type { PolicyStageBroker as _lastmile_v1_PolicyStageBroker, PolicyStageBroker__Output as _lastmile_v1_PolicyStageBroker__Output } from '../../lastmile/v1/PolicyStageBroker.ts';

export interface PolicyStage {
  'id'?: (string);
  'policyHash'?: (string);
  'before'?: (string);
  'by'?: (string);
  'reason'?: (string);
  'state'?: (string);
  'step'?: (number);
  'steps'?: (number)[];
  'holdSeconds'?: (number);
  'since'?: (string);
  'finding'?: (string);
  'waitsFor'?: (string);
  'brokers'?: (_lastmile_v1_PolicyStageBroker)[];
}

export interface PolicyStage__Output {
  'id': (string);
  'policyHash': (string);
  'before': (string);
  'by': (string);
  'reason': (string);
  'state': (string);
  'step': (number);
  'steps': (number)[];
  'holdSeconds': (number);
  'since': (string);
  'finding': (string);
  'waitsFor': (string);
  'brokers': (_lastmile_v1_PolicyStageBroker__Output)[];
}
