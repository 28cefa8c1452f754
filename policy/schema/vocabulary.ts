/**
 * The words that a policy may use, beside the names of algorithms. `policy/` imports nothing of the broker, so the methods
 * that it serves stand here as well; a test holds them against the contract.
 */

import { ALGORITHMS, type Algorithm, type KeyPurpose, purposeOf } from '../../hsm-adapters/algorithms.ts';
import type { Content, Operation } from '../decision.ts';

const withPurpose = (purpose: KeyPurpose): readonly Algorithm[] =>
  ALGORITHMS.filter((algorithm) => purposeOf(algorithm) === purpose);
const SIGNATURES = withPurpose('sign');
const MACS = withPurpose('mac');
const ENCRYPTIONS = withPurpose('encrypt');

/** The algorithms that make sense for an operation. Empty: it has none. */
export const OPERATION_ALGORITHMS: { readonly [operation in Operation]: readonly Algorithm[] } = {
  sign: SIGNATURES,
  verify: SIGNATURES,
  'sign-jwt': SIGNATURES,
  'sign-certificate': SIGNATURES,
  'sign-dsse': SIGNATURES,
  encrypt: ENCRYPTIONS,
  decrypt: ENCRYPTIONS,
  're-encrypt': ENCRYPTIONS,
  mac: MACS,
  'verify-mac': MACS,
  'generate-data-key': ENCRYPTIONS,
  random: [],
};

/** What requests of an operation hand in; the first is what they mostly do. */
export const OPERATION_CONTENTS: { readonly [operation in Operation]: readonly [Content, ...Content[]] } = {
  sign: ['message', 'digest'],
  verify: ['message', 'digest'],
  'sign-jwt': ['typed'],
  'sign-certificate': ['typed'],
  'sign-dsse': ['typed'],
  encrypt: ['plaintext'],
  decrypt: ['ciphertext'],
  're-encrypt': ['ciphertext'],
  mac: ['message'],
  'verify-mac': ['message'],
  'generate-data-key': ['none'],
  random: ['none'],
};

/** Kinds of evidence that some verifier of this version can produce. */
export const EVIDENCE_KINDS = ['x509-svid', 'jwt-svid', 'oidc'] as const;
/** Weakest first. */
export const STRENGTHS = ['said', 'observed', 'hardware-signed'] as const;

/** RFC 4519, those that a certificate may have. */
export const SUBJECT_ATTRIBUTES = ['C', 'ST', 'L', 'O', 'OU', 'CN', 'serialNumber'] as const;

/** RFC 5280, section 4.2.1.3. */
export const KEY_USAGES = [
  'digitalSignature',
  'nonRepudiation',
  'keyEncipherment',
  'dataEncipherment',
  'keyAgreement',
  'keyCertSign',
  'cRLSign',
] as const;

const ADMIN_METHODS = [
  'Admin.GetStatus',
  'Admin.ListKeyVersions',
  'Admin.GetKey',
  'Admin.ListKeyConsumers',
  'Admin.CreateKey',
  'Admin.ImportKey',
  'Admin.TakeOffReplicas',
  'Admin.RotateKey',
  'Admin.RotateLogKey',
  'Admin.ListRotations',
  'Admin.PauseRotation',
  'Admin.ResumeRotation',
  'Admin.RollBackRotation',
  'Admin.PlanRotations',
  'Admin.StartRotationPlan',
  'Admin.ListRotationPlans',
  'Admin.PauseRotationPlan',
  'Admin.ResumeRotationPlan',
  'Admin.CancelRotationPlan',
  'Admin.PrepareKeyVersion',
  'Admin.ActivateKeyVersion',
  'Admin.SuspendKeyVersion',
  'Admin.ResumeKeyVersion',
  'Admin.DeactivateKeyVersion',
  'Admin.CompromiseKeyVersion',
  'Admin.GetOutstanding',
  'Admin.RaiseMinDecryptVersion',
  'Admin.LowerMinDecryptVersion',
  'Admin.DestroyKeyVersion',
  'Admin.CreateCsr',
  'Admin.ListCertificates',
  'Admin.RevokeCertificates',
  'Admin.ListTokens',
  'Admin.UnblockToken',
  'Admin.AcceptToken',
  'Admin.DrainToken',
  'Admin.UndrainToken',
  'Admin.ChangePin',
  'Admin.HoldLogins',
  'Admin.ReleaseLogins',
  'Admin.SwapModule',
  'Admin.ListTokenChanges',
  'Admin.ReadmitToken',
  'Admin.GetReadmission',
  'Admin.BindKeyVersion',
  'Admin.ReplenishKey',
  'Admin.Freeze',
  'Admin.Unfreeze',
  'Admin.ListFreezes',
  'Admin.AcceptClock',
  'Admin.RebuildAuditIndex',
  'Admin.AcknowledgeFindings',
  'Admin.UpgradeBroker',
  'Admin.RollBackBroker',
  'Admin.GetUpgrade',
  'Admin.DrainBroker',
  'Admin.SnapshotState',
  'Admin.GoOnWithout',
  'Admin.RewriteJournal',
  'Admin.DiffConfiguration',
  'Admin.ReloadConfiguration',
  'Admin.ListOwners',
  'Admin.GetTenantPolicy',
  'Admin.SetTenantPolicy',
  'Admin.CheckPolicy',
  'Admin.ExplainPolicy',
  'Admin.ReloadPolicy',
  'Admin.GetPolicy',
  'Admin.ListPolicies',
  'Admin.ProposePolicy',
  'Admin.ActivatePolicy',
  'Admin.GetPolicyStage',
  'Admin.AbortPolicyStage',
] as const;
const AUDIT_METHODS = [
  'Audit.Query',
  'Audit.Count',
  'Audit.Tail',
  'Audit.CountUses',
  'Audit.GetEntry',
  'Audit.GetEvidence',
  'Audit.GetAccess',
  'Audit.RecordRelint',
  'Audit.Reconcile',
  'Audit.Export',
  'Audit.GetCheckpoint',
  'Audit.GetProof',
  'Audit.ReadTile',
] as const;

/** The rest of Approvals is for approvers, who stand in the policy under that name. */
const APPROVALS_METHODS = ['Approvals.AcceptState'] as const;

/** What roles may be allowed. Key use is never one of them: rules alone allow it. */
export const ROLE_METHODS: readonly string[] = [...ADMIN_METHODS, ...AUDIT_METHODS, ...APPROVALS_METHODS];

/** What the owners of a tenant may call: the methods that the broker knows how to keep to a tenant's own names. */
export const TENANT_METHODS = [
  'Admin.ListOwners',
  'Admin.GetTenantPolicy',
  'Admin.SetTenantPolicy',
  'Admin.ExplainPolicy',
  'Admin.ListKeyVersions',
  'Admin.GetKey',
  'Admin.ListKeyConsumers',
  'Admin.CreateKey',
  'Admin.RotateKey',
  'Admin.ListRotations',
  'Admin.PauseRotation',
  'Admin.ResumeRotation',
  'Admin.RollBackRotation',
  'Admin.PrepareKeyVersion',
  'Admin.ActivateKeyVersion',
  'Admin.SuspendKeyVersion',
  'Admin.ResumeKeyVersion',
  'Admin.DeactivateKeyVersion',
  'Admin.CompromiseKeyVersion',
  'Admin.GetOutstanding',
  'Admin.RaiseMinDecryptVersion',
  'Admin.LowerMinDecryptVersion',
  'Admin.DestroyKeyVersion',
  'Admin.CreateCsr',
  'Admin.ListCertificates',
  'Admin.RevokeCertificates',
  'Admin.Freeze',
  'Admin.Unfreeze',
  'Admin.ListFreezes',
  'Audit.Query',
  'Audit.Count',
  'Audit.Tail',
  'Audit.CountUses',
  'Audit.GetEntry',
  'Audit.GetCheckpoint',
  'Audit.GetProof',
] as const;

/** As a role writes them: a method, or all of a service. */
export const ROLE_METHOD_PATTERNS = [
  'Admin.*',
  'Audit.*',
  ...ADMIN_METHODS,
  ...AUDIT_METHODS,
  ...APPROVALS_METHODS,
] as const;

export function roleMethodMatches(pattern: string, method: string): boolean {
  if (!ROLE_METHODS.includes(method)) return false;
  return pattern === method || (pattern.endsWith('.*') && method.startsWith(pattern.slice(0, -1)));
}
