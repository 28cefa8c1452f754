/** Lists the methods of the roles that Lastmile's commands create. A role that exists already keeps its own list. */

import type { ControlMethod } from '../../broker/base/methods.ts';

/**
 * Each of these only reads, and the previous release knows it. `effect: 'none'` is not enough: `Admin.SnapshotState` copies
 * the state, and `Admin.GetPolicy` records the author of an edit. `Audit.GetAccess` returns the policies' texts.
 */
export const AUDITOR_READS: readonly ControlMethod<{ effect: 'none' }>[] = [
  'Admin.GetStatus',
  'Admin.GetKey',
  'Admin.ListKeyVersions',
  'Admin.ListKeyConsumers',
  'Admin.GetOutstanding',
  'Admin.ListRotations',
  'Admin.ListRotationPlans',
  'Admin.ListCertificates',
  'Admin.ListTokens',
  'Admin.ListTokenObjects',
  'Admin.ListFreezes',
  'Admin.ListBudgets',
  'Admin.ListPolicies',
  'Admin.GetPolicyStage',
  'Admin.ExplainPolicy',
  'Admin.ListOwners',
  'Admin.GetTenantPolicy',
  'Approvals.List',
];

export const AUDITOR_METHODS: readonly string[] = ['Audit.*', ...AUDITOR_READS];

export const OPERATOR_METHODS: readonly string[] = ['Admin.*', 'Audit.*', 'Approvals.List'];
