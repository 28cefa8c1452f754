// Original file: broker/proto/lastmile/v1/approvals.proto

import type { ApprovalSeats as _lastmile_v1_ApprovalSeats, ApprovalSeats__Output as _lastmile_v1_ApprovalSeats__Output } from '../../lastmile/v1/ApprovalSeats.ts';

export interface ApprovalBranch {
  'seats'?: (_lastmile_v1_ApprovalSeats)[];
}

export interface ApprovalBranch__Output {
  'seats': (_lastmile_v1_ApprovalSeats__Output)[];
}
