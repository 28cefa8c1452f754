/** Gathers the code that only a member of a cluster loads. Import it through `loadClusterCode`. */

import { SharedApprovals } from '../../approvals/cluster/shared-approvals.ts';
import { MemberFitness } from '../../keys/tokens/member-fitness.ts';
import { auditAbsences } from '../cluster/absence-audit.ts';
import { shareKeys } from '../cluster/keys.ts';
import { openMembership } from '../cluster/membership.ts';
import { ReplacedCertificates } from '../cluster/replaced-certificates.ts';
import { SharedGaps } from '../cluster/shared-gaps.ts';
import { checkTakeover } from '../cluster/takeover-check.ts';
import { ClusterPolicy } from '../policy/cluster/cluster-policy.ts';

export const CLUSTER_CODE = {
  ClusterPolicy,
  MemberFitness,
  ReplacedCertificates,
  SharedGaps,
  SharedApprovals,
  auditAbsences,
  openMembership,
  checkTakeover,
  shareKeys,
};
