// Original file: broker/proto/lastmile/v1/audit.proto

import type { LogStart as _lastmile_v1_LogStart, LogStart__Output as _lastmile_v1_LogStart__Output } from '../../lastmile/v1/LogStart.ts';
import type { FormerMemberLog as _lastmile_v1_FormerMemberLog, FormerMemberLog__Output as _lastmile_v1_FormerMemberLog__Output } from '../../lastmile/v1/FormerMemberLog.ts';

export interface ExportResponse {
  'content'?: (Buffer | Uint8Array | string);
  'nextPageToken'?: (string);
  'subject'?: (string);
  'origin'?: (string);
  'until'?: (string);
  'verifierKeys'?: (string)[];
  'start'?: (_lastmile_v1_LogStart | null);
  'formerMembers'?: (_lastmile_v1_FormerMemberLog)[];
}

export interface ExportResponse__Output {
  'content': (Buffer);
  'nextPageToken': (string);
  'subject': (string);
  'origin': (string);
  'until': (string);
  'verifierKeys': (string)[];
  'start': (_lastmile_v1_LogStart__Output | null);
  'formerMembers': (_lastmile_v1_FormerMemberLog__Output)[];
}
