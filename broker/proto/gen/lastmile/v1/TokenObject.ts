// Original file: broker/proto/lastmile/v1/admin.proto

import type { TokenCertificate as _lastmile_v1_TokenCertificate, TokenCertificate__Output as _lastmile_v1_TokenCertificate__Output } from '../../lastmile/v1/TokenCertificate.ts';

export interface TokenObject {
  'kind'?: (string);
  'ckaId'?: (string);
  'label'?: (string);
  'keyType'?: (string);
  'parameters'?: (string);
  'bits'?: (number);
  'flags'?: (string)[];
  'unreadFlags'?: (string)[];
  'algorithms'?: (string)[];
  'certificate'?: (_lastmile_v1_TokenCertificate | null);
  'key'?: (string);
  'version'?: (number);
  'state'?: (string);
}

export interface TokenObject__Output {
  'kind': (string);
  'ckaId': (string);
  'label': (string);
  'keyType': (string);
  'parameters': (string);
  'bits': (number);
  'flags': (string)[];
  'unreadFlags': (string)[];
  'algorithms': (string)[];
  'certificate': (_lastmile_v1_TokenCertificate__Output | null);
  'key': (string);
  'version': (number);
  'state': (string);
}
