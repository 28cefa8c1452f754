// Original file: broker/proto/lastmile/v1/admin.proto

import type { ConfigurationChange as _lastmile_v1_ConfigurationChange, ConfigurationChange__Output as _lastmile_v1_ConfigurationChange__Output } from '../../lastmile/v1/ConfigurationChange.ts';
import type { LogPosition as _lastmile_v1_LogPosition, LogPosition__Output as _lastmile_v1_LogPosition__Output } from '../../lastmile/v1/LogPosition.ts';
import type { Long } from '@grpc/proto-loader';

export interface ReloadConfigurationResponse {
  'sha256'?: (string);
  'since'?: (string);
  'changes'?: (_lastmile_v1_ConfigurationChange)[];
  'softwareGeneration'?: (number | string | Long);
  'refusedFiles'?: (string)[];
  'warnings'?: (string)[];
  'log'?: (_lastmile_v1_LogPosition | null);
}

export interface ReloadConfigurationResponse__Output {
  'sha256': (string);
  'since': (string);
  'changes': (_lastmile_v1_ConfigurationChange__Output)[];
  'softwareGeneration': (number);
  'refusedFiles': (string)[];
  'warnings': (string)[];
  'log': (_lastmile_v1_LogPosition__Output | null);
}
