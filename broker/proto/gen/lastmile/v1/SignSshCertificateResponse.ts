// Original file: broker/proto/lastmile/v1/key_use.proto

import type { LogPosition as _lastmile_v1_LogPosition, LogPosition__Output as _lastmile_v1_LogPosition__Output } from '../../lastmile/v1/LogPosition.ts';

export interface SignSshCertificateResponse {
  'certificate'?: (string);
  'version'?: (number);
  'log'?: (_lastmile_v1_LogPosition | null);
  'serial'?: (string);
}

export interface SignSshCertificateResponse__Output {
  'certificate': (string);
  'version': (number);
  'log': (_lastmile_v1_LogPosition__Output | null);
  'serial': (string);
}
