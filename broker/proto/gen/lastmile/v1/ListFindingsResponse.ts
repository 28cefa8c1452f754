// Original file: broker/proto/lastmile/v1/audit.proto

import type { AnomalyFinding as _lastmile_v1_AnomalyFinding, AnomalyFinding__Output as _lastmile_v1_AnomalyFinding__Output } from '../../lastmile/v1/AnomalyFinding.ts';
import type { LogStart as _lastmile_v1_LogStart, LogStart__Output as _lastmile_v1_LogStart__Output } from '../../lastmile/v1/LogStart.ts';
import type { ExpectedPattern as _lastmile_v1_ExpectedPattern, ExpectedPattern__Output as _lastmile_v1_ExpectedPattern__Output } from '../../lastmile/v1/ExpectedPattern.ts';
import type { Long } from '@grpc/proto-loader';

export interface ListFindingsResponse {
  'findings'?: (_lastmile_v1_AnomalyFinding)[];
  'state'?: (string);
  'learningUntil'?: (string);
  'behind'?: (number | string | Long);
  'problems'?: (string)[];
  'scoped'?: (boolean);
  'origin'?: (string);
  'otherOrigins'?: (string)[];
  'start'?: (_lastmile_v1_LogStart | null);
  'detectingSince'?: (string);
  'expected'?: (_lastmile_v1_ExpectedPattern)[];
}

export interface ListFindingsResponse__Output {
  'findings': (_lastmile_v1_AnomalyFinding__Output)[];
  'state': (string);
  'learningUntil': (string);
  'behind': (number);
  'problems': (string)[];
  'scoped': (boolean);
  'origin': (string);
  'otherOrigins': (string)[];
  'start': (_lastmile_v1_LogStart__Output | null);
  'detectingSince': (string);
  'expected': (_lastmile_v1_ExpectedPattern__Output)[];
}
