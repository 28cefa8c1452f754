/**
 * Every method of the public contract and the number it has inside the product's own pipes. A gateway passes
 * request bytes through undecoded, so it needs the names and nothing of the messages.
 *
 * A test compares this table with the .proto files.
 */
export type ServiceName = 'KeyUse' | 'Attestation' | 'Admin' | 'Audit' | 'Approvals' | 'Health';

export interface Method {
  readonly number: number;
  readonly service: ServiceName;
  readonly name: string;
  /** gRPC path, `/lastmile.v1.KeyUse/Sign`. */
  readonly path: string;
  readonly streaming: boolean;
  /** It waits for news, for as long as its caller does: that takes no place which a request could have. */
  readonly isWatch: boolean;
}

const KEY_USE = [
  'Sign',
  'SignStream',
  'Verify',
  'Encrypt',
  'Decrypt',
  'ReEncrypt',
  'Mac',
  'VerifyMac',
  'GenerateDataKey',
  'GenerateRandom',
  'GetPublicKey',
  'ListKeys',
  'WatchKeys',
  'GetReceipt',
  'GetTrail',
  'SignJwt',
  'SignCertificate',
  'SignDsse',
] as const;
const ATTESTATION = ['GetChallenge', 'Attest', 'GetIdentity'] as const;
const ADMIN = [
  'GetStatus',
  'ListKeyVersions',
  'GetKey',
  'ListKeyConsumers',
  'CreateKey',
  'ImportKey',
  'TakeOffReplicas',
  'RotateKey',
  'RotateLogKey',
  'ListRotations',
  'PauseRotation',
  'ResumeRotation',
  'RollBackRotation',
  'PlanRotations',
  'StartRotationPlan',
  'ListRotationPlans',
  'PauseRotationPlan',
  'ResumeRotationPlan',
  'CancelRotationPlan',
  'PrepareKeyVersion',
  'ActivateKeyVersion',
  'SuspendKeyVersion',
  'ResumeKeyVersion',
  'DeactivateKeyVersion',
  'CompromiseKeyVersion',
  'GetOutstanding',
  'RaiseMinDecryptVersion',
  'LowerMinDecryptVersion',
  'DestroyKeyVersion',
  'CreateCsr',
  'ListCertificates',
  'RevokeCertificates',
  'ListTokens',
  'UnblockToken',
  'AcceptToken',
  'DrainToken',
  'UndrainToken',
  'ChangePin',
  'HoldLogins',
  'ReleaseLogins',
  'SwapModule',
  'ListTokenChanges',
  'ReadmitToken',
  'GetReadmission',
  'BindKeyVersion',
  'ReplenishKey',
  'Freeze',
  'Unfreeze',
  'ListFreezes',
  'AcceptClock',
  'RebuildAuditIndex',
  'AcknowledgeFindings',
  'UpgradeBroker',
  'RollBackBroker',
  'GetUpgrade',
  'DrainBroker',
  'SnapshotState',
  'GoOnWithout',
  'RewriteJournal',
  'DiffConfiguration',
  'ReloadConfiguration',
  'ListOwners',
  'GetTenantPolicy',
  'SetTenantPolicy',
  'CheckPolicy',
  'ExplainPolicy',
  'ReloadPolicy',
  'GetPolicy',
  'ListPolicies',
  'ProposePolicy',
  'ActivatePolicy',
  'GetPolicyStage',
  'AbortPolicyStage',
] as const;
const AUDIT = [
  'Query',
  'Count',
  'Tail',
  'CountUses',
  'GetEntry',
  'GetEvidence',
  'GetAccess',
  'RecordRelint',
  'Reconcile',
  'Export',
  'GetCheckpoint',
  'GetProof',
  'ReadTile',
] as const;

const APPROVALS = [
  'List',
  'Get',
  'GetAttachment',
  'Approve',
  'Reject',
  'Withdraw',
  'Watch',
  'AcceptState',
] as const;

export type KeyUseMethod = (typeof KEY_USE)[number];
export type AdminMethod = (typeof ADMIN)[number];
export type AuditMethod = (typeof AUDIT)[number];
export type ApprovalsMethod = (typeof APPROVALS)[number];

/** What its messages are named by: `<name>Request`, `<name>Response`. Those of the other services, by the method. */
export const APPROVALS_MESSAGES: Readonly<Record<ApprovalsMethod, string>> = {
  List: 'ListApprovals',
  Get: 'GetApproval',
  GetAttachment: 'GetAttachment',
  Approve: 'Approve',
  Reject: 'Reject',
  Withdraw: 'Withdraw',
  Watch: 'Watch',
  AcceptState: 'AcceptState',
};

function number(service: ServiceName, names: readonly string[], first: number): Method[] {
  return names.map((name, i) => ({
    number: first + i,
    service,
    name,
    path: `/lastmile.v1.${service}/${name}`,
    streaming: name === 'SignStream',
    isWatch: name === 'WatchKeys' || name === 'Watch' || name === 'Tail',
  }));
}

/** Numbers are stable within one build only: parent and children always run the same one. */
export const METHODS: readonly Method[] = [
  ...number('KeyUse', KEY_USE, 1),
  ...number('Attestation', ATTESTATION, 48),
  ...number('Admin', ADMIN, 64),
  ...number('Audit', AUDIT, 192),
  ...number('Approvals', APPROVALS, 224),
];

/** grpc.health.v1, on every listener: what load balancers and probes ask. Not in METHODS, which is our own contract. */
export const HEALTH_CHECK: Method = {
  number: 255,
  service: 'Health',
  name: 'Check',
  path: '/grpc.health.v1.Health/Check',
  streaming: false,
  isWatch: false,
};

const byNumber = new Map([...METHODS, HEALTH_CHECK].map((m) => [m.number, m]));

export function methodByNumber(n: number): Method | undefined {
  return byNumber.get(n);
}
