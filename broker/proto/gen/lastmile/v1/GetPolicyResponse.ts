// Original file: broker/proto/lastmile/v1/admin.proto

import type { BrokerFiles as _lastmile_v1_BrokerFiles, BrokerFiles__Output as _lastmile_v1_BrokerFiles__Output } from '../../lastmile/v1/BrokerFiles.ts';

export interface GetPolicyResponse {
  'policyHash'?: (string);
  'content'?: (Buffer | Uint8Array | string);
  'inForce'?: (boolean);
  'files'?: (_lastmile_v1_BrokerFiles | null);
  'recoveryHold'?: (boolean);
  'editRefusal'?: (string);
  'base'?: (string);
}

export interface GetPolicyResponse__Output {
  'policyHash': (string);
  'content': (Buffer);
  'inForce': (boolean);
  'files': (_lastmile_v1_BrokerFiles__Output | null);
  'recoveryHold': (boolean);
  'editRefusal': (string);
  'base': (string);
}
