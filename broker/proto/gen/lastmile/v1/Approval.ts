// Original file: broker/proto/lastmile/v1/approvals.proto

import type { ApprovalVote as _lastmile_v1_ApprovalVote, ApprovalVote__Output as _lastmile_v1_ApprovalVote__Output } from '../../lastmile/v1/ApprovalVote.ts';
import type { ApprovalSeats as _lastmile_v1_ApprovalSeats, ApprovalSeats__Output as _lastmile_v1_ApprovalSeats__Output } from '../../lastmile/v1/ApprovalSeats.ts';
import type { ApprovalBranch as _lastmile_v1_ApprovalBranch, ApprovalBranch__Output as _lastmile_v1_ApprovalBranch__Output } from '../../lastmile/v1/ApprovalBranch.ts';
import type { EarlierRejection as _lastmile_v1_EarlierRejection, EarlierRejection__Output as _lastmile_v1_EarlierRejection__Output } from '../../lastmile/v1/EarlierRejection.ts';
import type { Long } from '@grpc/proto-loader';

export interface Approval {
  'id'?: (string);
  'state'?: (string);
  'act'?: (string);
  'approvals'?: (number);
  'approvalsNeeded'?: (number);
  'groups'?: (string)[];
  'methods'?: (string)[];
  'votes'?: (_lastmile_v1_ApprovalVote)[];
  'used'?: (number);
  'openedAt'?: (string);
  'reason'?: (string);
  'closedBy'?: (string);
  'emergency'?: (boolean);
  'leafIndex'?: (number | string | Long);
  'why'?: (string);
  'claims'?: ({[key: string]: string});
  'digest'?: (string);
  'keyVersion'?: (number);
  'openSeats'?: (_lastmile_v1_ApprovalSeats)[];
  'blocked'?: (string);
  'openBranches'?: (_lastmile_v1_ApprovalBranch)[];
  'waitsUntil'?: (string);
  'closedAt'?: (string);
  'earlierRejections'?: (_lastmile_v1_EarlierRejection)[];
  'moreRejections'?: (number);
}

export interface Approval__Output {
  'id': (string);
  'state': (string);
  'act': (string);
  'approvals': (number);
  'approvalsNeeded': (number);
  'groups': (string)[];
  'methods': (string)[];
  'votes': (_lastmile_v1_ApprovalVote__Output)[];
  'used': (number);
  'openedAt': (string);
  'reason': (string);
  'closedBy': (string);
  'emergency': (boolean);
  'leafIndex': (number);
  'why': (string);
  'claims': ({[key: string]: string});
  'digest': (string);
  'keyVersion': (number);
  'openSeats': (_lastmile_v1_ApprovalSeats__Output)[];
  'blocked': (string);
  'openBranches': (_lastmile_v1_ApprovalBranch__Output)[];
  'waitsUntil': (string);
  'closedAt': (string);
  'earlierRejections': (_lastmile_v1_EarlierRejection__Output)[];
  'moreRejections': (number);
}
