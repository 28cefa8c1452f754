/**
 * Lists the RPCs in .proto order, which a test checks. It imports nothing, because gateways and `policy/` need the
 * names without the messages.
 */

type ServiceName = 'KeyUse' | 'Attestation' | 'Admin' | 'Audit' | 'Approvals' | 'Health' | 'Reflection';

export type ListenerRole = 'workload' | 'control';

export interface Method {
  readonly number: number;
  readonly service: ServiceName;
  readonly name: string;
  /** gRPC path, `/lastmile.v1.KeyUse/Sign`. */
  readonly path: string;
  readonly streaming: boolean;
  /** A long poll. It does not count against the limit on concurrent requests. */
  readonly isWatch: boolean;
  /** For reflection, the listener whose services it describes. */
  readonly describes?: ListenerRole;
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
  'SignSshCertificate',
  'ConfirmKeyVersion',
  'ListOwnApprovals',
  'WithdrawOwnApproval',
  'ClaimKey',
] as const;
const ATTESTATION = ['GetChallenge', 'Attest', 'GetIdentity', 'RenewCertificate'] as const;

interface ControlTraits {
  /**
   * The effect on a cluster. A replicated change waits for the other brokers to confirm it. A broker with a stale replica
   * refuses every effect but `none` and `restrictive`, because the caller may since have been frozen or lost its role.
   * - `none`: a read, or a repair that an operator needs to bring a broker back or take it out.
   * - `local`: changes only this broker.
   * - `restrictive`: replicated, and only removes access.
   * - `permissive`: replicated, and a broker that has not seen it yet is still safe.
   * - `mixed`: replicated, and may do both.
   */
  readonly effect: 'none' | 'local' | 'restrictive' | 'permissive' | 'mixed';
  /**
   * How a call by a tenant's owner is confined to the tenant. Without it, owners may not call the method.
   * - `key`: the request's `key` must be the tenant's.
   * - `open`: the handler applies the role's scope, or the response is public.
   * - `custom`: by an entry in `api/control/tenants/confinement.ts`.
   */
  readonly tenant?: 'key' | 'open' | 'custom';
  /** A `lifecycle` rule of the policy can require approval for it. */
  readonly approval?: true;
  /** Only the `administrators` in lastmile.yaml may call it. No role includes it, not even through `Admin.*`. */
  readonly administrator?: true;
  /** It generates a key, or queues behind a generation. `limits.max_deadline` does not apply. */
  readonly slow?: true;
}

/** The most objects in one adoption or dismissal. They must fit an approval request and an audit entry. */
export const MAX_UNKNOWN_OBJECTS = 40;

const ADMIN = {
  GetStatus: { effect: 'none' },
  ListKeyVersions: { effect: 'none', tenant: 'custom' },
  GetKey: { effect: 'none', tenant: 'key' },
  ListKeyConsumers: { effect: 'none', tenant: 'key' },
  CreateKey: { effect: 'permissive', tenant: 'custom', approval: true, slow: true },
  ImportKey: { effect: 'permissive', approval: true, slow: true },
  ListUnknownVersions: { effect: 'none' },
  AdoptUnknownVersions: { effect: 'mixed', slow: true },
  DismissUnknownVersions: { effect: 'permissive' },
  TakeOffReplicas: { effect: 'mixed', slow: true },
  RotateKey: { effect: 'permissive', tenant: 'key', approval: true, slow: true },
  RotateLogKey: { effect: 'permissive', approval: true, slow: true },
  ListRotations: { effect: 'none', tenant: 'custom' },
  PauseRotation: { effect: 'restrictive', tenant: 'key', slow: true },
  ResumeRotation: { effect: 'permissive', tenant: 'key', slow: true },
  RollBackRotation: { effect: 'mixed', tenant: 'key', slow: true },
  ConfirmRotation: { effect: 'permissive', tenant: 'key' },
  PlanRotations: { effect: 'none' },
  StartRotationPlan: { effect: 'permissive' },
  ListRotationPlans: { effect: 'none' },
  PauseRotationPlan: { effect: 'restrictive', slow: true },
  ResumeRotationPlan: { effect: 'permissive' },
  CancelRotationPlan: { effect: 'restrictive', slow: true },
  PrepareKeyVersion: { effect: 'permissive', tenant: 'key', approval: true, slow: true },
  ActivateKeyVersion: { effect: 'permissive', tenant: 'key', approval: true },
  SuspendKeyVersion: { effect: 'restrictive', tenant: 'key' },
  ResumeKeyVersion: { effect: 'permissive', tenant: 'key', approval: true },
  DeactivateKeyVersion: { effect: 'restrictive', tenant: 'key' },
  CompromiseKeyVersion: { effect: 'restrictive', tenant: 'key' },
  GetOutstanding: { effect: 'none', tenant: 'key' },
  RaiseMinDecryptVersion: { effect: 'restrictive', tenant: 'key' },
  LowerMinDecryptVersion: { effect: 'permissive', tenant: 'key', approval: true },
  DestroyKeyVersion: { effect: 'mixed', tenant: 'key', approval: true },
  RetireKeyVersions: { effect: 'mixed', tenant: 'key' },
  CreateCsr: { effect: 'local', tenant: 'key' },
  ListCertificates: { effect: 'none', tenant: 'custom' },
  RevokeCertificates: { effect: 'restrictive', tenant: 'custom' },
  ListTokens: { effect: 'none' },
  ListTokenObjects: { effect: 'none' },
  UnblockToken: { effect: 'permissive' },
  AcceptToken: { effect: 'permissive' },
  DrainToken: { effect: 'restrictive' },
  UndrainToken: { effect: 'permissive' },
  ChangePin: { effect: 'permissive' },
  HoldLogins: { effect: 'restrictive' },
  ReleaseLogins: { effect: 'permissive' },
  DeclarePinChange: { effect: 'local' },
  SwapModule: { effect: 'local' },
  ListTokenChanges: { effect: 'none' },
  ReadmitToken: { effect: 'mixed' },
  GetReadmission: { effect: 'none' },
  BindKeyVersion: { effect: 'permissive', approval: true },
  ReplenishKey: { effect: 'permissive', slow: true },
  Freeze: { effect: 'restrictive', tenant: 'custom' },
  Unfreeze: { effect: 'permissive', tenant: 'custom' },
  ListFreezes: { effect: 'none', tenant: 'custom' },
  DismissCertificates: { effect: 'permissive' },
  AcceptClock: { effect: 'local' },
  RebuildAuditIndex: { effect: 'none' },
  AcknowledgeFindings: { effect: 'local' },
  AcknowledgeAnomalies: { effect: 'local' },
  ExpectFindings: { effect: 'local' },
  UpgradeBroker: { effect: 'none' },
  RollBackBroker: { effect: 'none' },
  GetUpgrade: { effect: 'none' },
  DrainBroker: { effect: 'none' },
  SnapshotState: { effect: 'none' },
  GoOnWithout: { effect: 'none' },
  RewriteJournal: { effect: 'none' },
  AddClusterMember: { effect: 'mixed', administrator: true },
  RemoveClusterMember: { effect: 'restrictive', administrator: true },
  ListFormerMembers: { effect: 'none', administrator: true },
  RecordFinalLog: { effect: 'permissive', administrator: true },
  AcceptGap: { effect: 'permissive', administrator: true },
  DiffConfiguration: { effect: 'none' },
  ReloadConfiguration: { effect: 'none' },
  ListOwners: { effect: 'none', tenant: 'custom' },
  GetTenantPolicy: { effect: 'none', tenant: 'custom' },
  SetTenantPolicy: { effect: 'mixed', tenant: 'custom' },
  CheckPolicy: { effect: 'none' },
  ExplainPolicy: { effect: 'none', tenant: 'custom' },
  ListBudgets: { effect: 'none', tenant: 'open' },
  ReloadPolicy: { effect: 'mixed' },
  GetPolicy: { effect: 'none' },
  ListPolicies: { effect: 'none' },
  ProposePolicy: { effect: 'permissive' },
  ActivatePolicy: { effect: 'mixed' },
  GetPolicyStage: { effect: 'none' },
  AbortPolicyStage: { effect: 'mixed' },
} as const satisfies Record<string, ControlTraits>;

const AUDIT = {
  Query: { effect: 'none', tenant: 'open' },
  Count: { effect: 'none', tenant: 'open' },
  Tail: { effect: 'none', tenant: 'open' },
  CountUses: { effect: 'none', tenant: 'key' },
  GetEntry: { effect: 'none', tenant: 'open' },
  GetEvidence: { effect: 'none' },
  GetAccess: { effect: 'none' },
  RecordRelint: { effect: 'none' },
  Reconcile: { effect: 'none' },
  ListFindings: { effect: 'none', tenant: 'open' },
  Export: { effect: 'none' },
  GetCheckpoint: { effect: 'none', tenant: 'custom' },
  GetProof: { effect: 'none', tenant: 'open' },
  ReadTile: { effect: 'none' },
  AttestBroker: { effect: 'none' },
} as const satisfies Record<string, ControlTraits>;

const APPROVALS = {
  List: { effect: 'none' },
  Get: { effect: 'none' },
  GetAttachment: { effect: 'none' },
  Approve: { effect: 'permissive' },
  Reject: { effect: 'restrictive' },
  Withdraw: { effect: 'restrictive' },
  Watch: { effect: 'none' },
  AcceptState: { effect: 'mixed' },
} as const satisfies Record<string, ControlTraits>;

const CONTROL = { Admin: ADMIN, Audit: AUDIT, Approvals: APPROVALS };
type Control = typeof CONTROL;

/** The qualified names, such as `Admin.CreateKey`, of the control methods whose traits match `Traits`. */
export type ControlMethod<Traits> = {
  [S in keyof Control]: {
    [M in keyof Control[S] & string]: Control[S][M] extends Traits ? `${S}.${M}` : never;
  }[keyof Control[S] & string];
}[keyof Control];

/** By qualified name. */
export const CONTROL_TRAITS: ReadonlyMap<string, ControlTraits> = new Map(
  Object.entries(CONTROL).flatMap(([service, methods]) =>
    Object.entries(methods).map(([name, traits]) => [`${service}.${name}`, traits] as const),
  ),
);

export function methodsWith<Trait extends keyof ControlTraits>(
  trait: Trait,
): readonly ControlMethod<Record<Trait, unknown>>[] {
  const names = [...CONTROL_TRAITS].filter(([, traits]) => trait in traits).map(([name]) => name);
  return names as ControlMethod<Record<Trait, unknown>>[];
}

export type KeyUseMethod = (typeof KEY_USE)[number];
export type AdminMethod = keyof typeof ADMIN;
export type AuditMethod = keyof typeof AUDIT;
export type ApprovalsMethod = keyof typeof APPROVALS;

/** The prefix of each method's `Request` and `Response` messages. Other services use the method's name. */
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

/** Numbers are stable within one build only: a broker and its child processes always run the same build. */
export const METHODS: readonly Method[] = [
  ...number('KeyUse', KEY_USE, 1),
  ...number('Attestation', ATTESTATION, 48),
  ...number('Admin', Object.keys(ADMIN), 64),
  ...number('Audit', Object.keys(AUDIT), 192),
  ...number('Approvals', Object.keys(APPROVALS), 224),
];

/** grpc.health.v1, served on every listener for load balancers and probes. METHODS holds only Lastmile's own API. */
export const HEALTH_CHECK: Method = {
  number: 255,
  service: 'Health',
  name: 'Check',
  path: '/grpc.health.v1.Health/Check',
  streaming: false,
  isWatch: false,
};

/** Both listeners serve the same paths. The number tells the broker which one a request came to. */
function reflection(describes: ListenerRole, first: number): Method[] {
  return ['v1', 'v1alpha'].map((version, i) => ({
    number: first + i,
    service: 'Reflection',
    name: 'ServerReflectionInfo',
    path: `/grpc.reflection.${version}.ServerReflection/ServerReflectionInfo`,
    streaming: true,
    isWatch: false,
    describes,
  }));
}

function methodsIn(...services: readonly ServiceName[]): Method[] {
  return METHODS.filter(({ service }) => services.includes(service));
}

const SERVED: Readonly<Record<ListenerRole, readonly Method[]>> = {
  workload: [...methodsIn('KeyUse', 'Attestation'), HEALTH_CHECK, ...reflection('workload', 248)],
  control: [...methodsIn('Admin', 'Audit', 'Approvals'), HEALTH_CHECK, ...reflection('control', 250)],
};

/** Returns every method that a listener serves. */
export function methodsOf(role: ListenerRole): readonly Method[] {
  return SERVED[role];
}

const byNumber = new Map([...SERVED.workload, ...SERVED.control].map((m) => [m.number, m]));

export function methodByNumber(n: number): Method | undefined {
  return byNumber.get(n);
}

/** A device may need ten minutes for one key, and a call may wait for several tokens or for earlier calls. */
export const KEY_GENERATION_SECONDS = 3600;

const SLOW_PATHS: ReadonlySet<string> = new Set(
  Object.entries<ControlTraits>(ADMIN)
    .filter(([, { slow }]) => slow)
    .map(([name]) => `/lastmile.v1.Admin/${name}`),
);

export function awaitsKeyGeneration(path: string): boolean {
  return SLOW_PATHS.has(path);
}

/** Returns the longest deadline for a call to this gRPC path. `configuredMs` is `limits.max_deadline`. */
export function maxDeadlineOf(path: string, configuredMs: number): number {
  return awaitsKeyGeneration(path) ? KEY_GENERATION_SECONDS * 1000 : configuredMs;
}

/** The `algorithm` of a request with `changes`. A broker that would ignore that field refuses this value. */
export const WITH_KEY_CHANGES = 'upgrade the broker first';
