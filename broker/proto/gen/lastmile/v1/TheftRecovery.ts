// Original file: broker/proto/lastmile/v1/admin.proto

import type { ExposedVersion as _lastmile_v1_ExposedVersion, ExposedVersion__Output as _lastmile_v1_ExposedVersion__Output } from '../../lastmile/v1/ExposedVersion.ts';

export interface TheftRecovery {
  'key'?: (string);
  'exposed'?: (_lastmile_v1_ExposedVersion)[];
  'safeVersion'?: (number);
  'preparedVersion'?: (number);
  'needsRotation'?: (boolean);
  'minDecryptVersion'?: (number);
}

export interface TheftRecovery__Output {
  'key': (string);
  'exposed': (_lastmile_v1_ExposedVersion__Output)[];
  'safeVersion': (number);
  'preparedVersion': (number);
  'needsRotation': (boolean);
  'minDecryptVersion': (number);
}
