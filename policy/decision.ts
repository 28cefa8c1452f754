/** Defines the types of policy queries and decisions, and the interface of a compiled policy. */

import type { IdentityFacts } from './names/identity-facts.ts';
import type { RequestContext } from './names/request-context.ts';
import type { Content, FactsType, Operation } from './operations.ts';
import type { ApprovalPolicy, Quorum } from './quorum.ts';
import type { Ownership, Tenant } from './tenant.ts';

/** `now` sets `nbf` to the signing time; `none` omits it. */
export const JWT_NOT_BEFORE = ['now', 'none'] as const;
export type JwtNotBefore = (typeof JWT_NOT_BEFORE)[number];

export type ClaimName = readonly [issuer: string, name: string];

/** The complete input to a key use decision. It is plain data, and evaluation fetches nothing else. */
export interface KeyUseQuery {
  readonly spiffeId: string;
  readonly operation: Operation;
  /** Empty for `random`, which uses no key. */
  readonly key: string;
  readonly algorithm: string;
  /** If absent, windows, conditions and content constraints fail in an allow rule and match in a deny rule. */
  readonly decisionInputs?: DecisionInputs | undefined;
  /** The caller. The policy sets it internally while evaluating a subject's rules, when `spiffeId` is the subject. */
  readonly actor?: string | undefined;
  /** Ids of frozen rules. A frozen allow rule allows nothing; a deny rule ignores the freeze. */
  readonly frozenRules?: ReadonlySet<string> | undefined;
  /** In a cluster, the age of the broker's local replica. A rule with a shorter `freshness` allows nothing. */
  readonly viewAgeMs?: number | undefined;
}

/** A value that a condition can read. Its creator must freeze it, and objects must have plain prototypes. */
export type FactValue =
  | string
  | bigint
  | number
  | boolean
  | null
  | Date
  | readonly FactValue[]
  | { readonly [name: string]: FactValue };
export type Facts = { readonly [name: string]: FactValue };

/** A member's name or an item's index, or else all items of a list, all members of an object, or both. */
export type ContentStep = string | { readonly items: boolean; readonly members: boolean };

/** A part of typed content that a rule reads. `presence` asks only whether it is there. */
export interface ContentRead {
  readonly path: readonly ContentStep[];
  readonly needs: 'value' | 'presence';
}

/** A rule for a request's workload, key, operation and algorithm, and what it reads of the content. */
export interface ContentReader {
  readonly rule: string;
  readonly reads: readonly ContentRead[];
  /** False if the rule's dates, or lists such as `jwt.audiences`, exclude the request whatever else it contains. */
  readonly mayApply: boolean;
  /** The limits and guards that the rule charges. */
  readonly counters: readonly { readonly id: string }[];
}

/** The time and request details that the broker observed. They are audited, so the decision can be replayed. */
export interface DecisionInputs extends IdentityFacts {
  /** Unix milliseconds. */
  readonly now: number;
  /** The uncertainty of `now`, or Infinity if it is unknown. Windows fail closed above `clock.maxDoubt`. */
  readonly clockDoubtMs: number;
  /**
   * The input size, for conditions and byte limits: the message, digest, plaintext, ciphertext, claims, payload or CSR
   * (without a CSR, the public key and names). For data keys and random bytes, the requested size.
   */
  readonly bytes: number;
  readonly content: Content;
  /** For `sign`: the digest, or the SHA-256 of the message, as `ALGORITHM:HEX`. */
  readonly digest?: string | undefined;
  /** The key version that the caller pinned, or 0 for the active version. */
  readonly version: number;
  /** True for `re-encrypt` of a raw ciphertext, which also needs `decrypt-raw`. */
  readonly isRawMigration?: boolean | undefined;
  /** True for `re-encrypt` that adds an encryption context, which also needs `decrypt` without one. */
  readonly addsContext?: boolean | undefined;
  /** True if the caller asks for emergency access. Only then does a denial name the terms of an emergency rule. */
  readonly isEmergency?: boolean | undefined;
  readonly typed?: { readonly type: FactsType; readonly facts: Facts } | undefined;
  /** Without the port. Empty when unknown. */
  readonly peerAddress: string;
  /** The caller's own claim. It is audited in the entry's `callerContext`, not in `inputs`. */
  readonly context?: RequestContext | undefined;
  /** The encryption context, which the ciphertext authenticates. Undefined if the request has none. */
  readonly encryption?: Readonly<Record<string, string>> | undefined;
}

export type LimitScope = 'workload' | 'key' | 'workload-and-key' | 'trust-domain' | 'rule' | 'subject';

export interface LimitCalendar {
  readonly unit: 'day' | 'week' | 'month' | 'quarter' | 'year';
  /** IANA name. */
  readonly zone: string;
}

/** One limit of a rule. The owner of the counters checks and charges all of a request's limits atomically. */
export interface Limit {
  /** Names the counter by its rule or name, and what it counts. It omits `max`, so changing `max` keeps the count. */
  readonly id: string;
  readonly max: number;
  /** The window length. Undefined for a budget, which never resets unless it has a `calendar`. */
  readonly perMs: number | undefined;
  readonly by: LimitScope;
  readonly unit: 'calls' | 'bytes';
  /** Only a part of `id`: every window slides, and admits at most `max` in any interval of `perMs`. */
  readonly window: 'smooth' | 'fixed';
  /** The largest burst, at most `max`. It refills evenly at `max` per `perMs`. Not allowed for budgets. */
  readonly burst?: number | undefined;
  /** Set above 1. It is a part of `id`. */
  readonly epoch?: number | undefined;
  /** Set if each period of this calendar has its own budget. */
  readonly calendar?: LimitCalendar | undefined;
  /** Set for a limit from the policy's `limits` section. All rules that list it share its counters. */
  readonly name?: string | undefined;
  /** True if the limit comes from the subject's rule. It is then charged as if the subject had made the request. */
  readonly isOfSubject?: boolean | undefined;
}

/** A limit of the policy with its rules. Only `limitsAt` also returns rate limits. */
export interface Budget {
  /** The limit's name, or else the id of its rule. */
  readonly name: string;
  readonly limit: Limit;
  /** No rule enforces it before this time, in Unix milliseconds. */
  readonly notBefore: number;
  /** The same for its emergency rules. Infinity if none enforces it. */
  readonly emergencyNotBefore: number;
  /** The rules that enforce it. A dry-run rule only counts. */
  readonly rules: readonly { readonly workloads: readonly Pattern[]; readonly keys: readonly Pattern[] }[];
}

/** A check against signing history. The value is reserved durably before the operation goes to the token. */
export interface Guard {
  /** Identifies the history by the rule id, the epoch and the expression. */
  readonly id: string;
  readonly kind: 'monotonic' | 'unique';
  /** This request's value: an integer for `monotonic`, a string for `unique`. */
  readonly value: bigint | string;
}

/** A matching allow rule, with the limits, guards and quorum that the broker must enforce to use it. */
export interface Allowance {
  readonly rule: string;
  /** The two matching rules of a delegated request. `rule` is then the one with a quorum or `emergency`, or else the actor's. */
  readonly rules?: { readonly actor: string; readonly subject: string } | undefined;
  /** The further rules whose terms it includes, such as a tenant's beside the platform's. See `decide/precedence.ts`. */
  readonly joined?: readonly string[] | undefined;
  readonly limits: readonly Limit[];
  readonly guards: readonly Guard[];
  readonly quorum?: Quorum | undefined;
  /** True if `rule` has `emergency` and no quorum. The broker must then flag the use and notify. */
  readonly isBreakGlass?: boolean | undefined;
  /** Rechecks the time-dependent terms just before the operation goes to the token. */
  isOpenAt(now: number, clockDoubtMs: number): boolean;
}

/** The outcome of a dry-run rule. It is audited but not enforced. */
export interface DryRunOutcome {
  readonly rule: string;
  /** The terms that failed, not including limits. Empty if the rule matched. */
  readonly missing: readonly string[];
  /** The broker counts these and records whether one would have denied the request. */
  readonly limits: readonly Limit[];
}

export interface MethodQuery {
  readonly spiffeId: string;
  /** For example `Admin.CreateKey`. */
  readonly method: string;
}

export interface RuleVerdict {
  readonly rule: string;
  readonly effect: 'allow' | 'deny';
  readonly matched: boolean;
  /** True if the rule was evaluated for the delegating subject instead of the caller. */
  readonly forSubject?: boolean | undefined;
  /**
   * The failed terms, a matching allow rule's remaining requirement, such as `needs 2 approvals of treasury, within 15m`,
   * or the evaluation error that makes a deny rule match.
   */
  readonly missing: readonly string[];
}

export interface Decision {
  readonly effect: 'allow' | 'deny';
  /** The deciding rule's id. Empty for a default deny. */
  readonly rule: string;
  /** `sha256:…` of the policy file's bytes. */
  readonly policyHash: string;
  /**
   * Every matching allow rule, in the order to try them: no limits or guards, no quorum, quorum, emergency, and by id
   * within each class. The first with capacity decides. Absent for a denial, or if `rule` is unconditional.
   */
  readonly alternatives?: readonly Allowance[] | undefined;
  /** Also set for a denial. */
  readonly observed?: readonly DryRunOutcome[] | undefined;
  /** For an allowed request for emergency access, why a rule with `emergency` does not match, if the caller can fix it. */
  readonly emergencyDenial?: Decision | undefined;
  /** For a denial, the terms on identity, address and context that the caller did not meet. Safe to return to the caller. */
  readonly missing?: readonly string[] | undefined;
  /** For a denial, the time windows that alone keep a rule from allowing the request. Safe to return to the caller. */
  readonly closedWindows?: readonly string[] | undefined;
  /** For a default deny, true if an allow rule has `proof: required` and the request has no proof. */
  readonly lacksProof?: boolean | undefined;
  /** What a client must support to meet the terms in `missing`. Absent if any client could. */
  readonly needs?: readonly ClientFeature[] | undefined;
  /** If `missing` reports that hardware evidence is too old, the `max_age` that it exceeds, such as `10m`. */
  readonly exceededMaxAge?: string | undefined;
}

export type ClientFeature = 'proof' | 'hardware-evidence' | 'delegation';

export type IdentityInputs = IdentityFacts &
  Pick<DecisionInputs, 'now' | 'clockDoubtMs'> &
  Partial<Pick<DecisionInputs, 'peerAddress'>>;

/** An allow rule, reduced to the fields that a matching workload may see. */
export interface OwnRule {
  readonly id: string;
  readonly keys: string[];
  readonly operations: Operation[];
  /** The `networks`, `evidence`, `proof` and `subjects` terms that the caller does not meet. */
  readonly missing: string[];
}

export interface ExplainedDecision extends Decision {
  readonly considered: readonly RuleVerdict[];
}

export interface OwnRole extends Pick<MethodDecision, 'scope' | 'tenant'> {
  readonly id: string;
  /** As the policy lists them, so they may be patterns. */
  readonly methods: readonly string[];
}

export interface MethodDecision extends Decision {
  /** Set on a denial if the caller has a role, but none that allows this method. Unset for callers without a role. */
  readonly isMember?: true | undefined;
  /** The caller's roles. Set together with `isMember`. */
  readonly roles?: readonly OwnRole[] | undefined;
  /** Set if the caller is an owner of this tenant. The broker must then confine the call to that tenant. */
  readonly tenant?: Tenant | undefined;
  /** Restricts the audit entries that the role can see. Undefined means no restriction. */
  readonly scope?:
    | {
        readonly trustDomains?: readonly string[];
        readonly workloads?: readonly string[];
        readonly keys?: readonly string[];
      }
    | undefined;
}

export const RAW_SIGNING_DENIED =
  'a typed signing rule names this key, so it refuses raw signing unless it was created with --raw-signing';

export const RAW_SIGNING_ENDED =
  'this key has made a typed signature, so it never signs raw bytes: use another key for `sign`';

/** Settings for publishing public keys to verifiers that are not Lastmile clients. */
export interface Publication {
  /** The URL path under which the keys are served. */
  readonly as: string;
  /** How long verifiers may cache the keys. Only whole seconds count. */
  readonly maxAgeMs: number;
  /** The algorithms that each known audience accepts. Nothing is assumed about other audiences. */
  readonly verifiers: readonly { readonly audience: string; readonly algorithms: readonly string[] }[];
}

/** A key's `maxDecryptions` and `decryptionEpoch`. */
export interface GuessLimit {
  /** The id of the `keys` entry. */
  readonly entry: string;
  readonly max: number;
  readonly epoch: number;
}

export interface RetirePolicy {
  /** Counted from the later of a version's deactivation and its last output's expiry. */
  readonly afterMs: number;
  readonly destroy: boolean;
}

export interface KeyPolicy {
  readonly id: string;
  readonly keys?: readonly Pattern[];
  readonly publication: Publication | undefined;
  readonly rotation: RotationPolicy;
  readonly retire?: RetirePolicy | undefined;
  /** The only region whose tokens may hold the key. */
  readonly residency?: string | undefined;
  /** The delay between a request to destroy a version and its destruction. Undefined if the policy sets none. */
  readonly destroyAfterMs?: number | undefined;
  /** True if ECDSA accepts a digest from another hash than the algorithm's. */
  readonly anyDigest?: boolean | undefined;
  readonly guessLimit?: GuessLimit | undefined;
  /** True for a decoy. Only anomaly detection reads this. */
  readonly canary?: boolean | undefined;
  readonly owner?: string | undefined;
}

export interface RotationPolicy {
  readonly everyMs: number | undefined;
  readonly afterUses?: number | undefined;
  /** When automatic rotation may run. Undefined means at any time. */
  readonly windows?:
    | {
        readonly text: string;
        isOpen(now: number, uncertaintyMs: number): boolean;
        /** False once the dates have run out. */
        opensAgain(from: number): boolean;
      }
    | undefined;
  readonly overlapMs: number | undefined;
  readonly keepMs: number | undefined;
  /** How long to wait, after the overlap, for workloads that have not fetched the next version. */
  readonly waitLimitMs: number | undefined;
  /** Rotation waits for workloads that fetched the key within this period. */
  readonly lookbackMs: number | undefined;
  readonly afterLimit: 'stop' | 'activate' | undefined;
  /** True if rotations add replicas on further tokens. False if a single token is intended. */
  readonly spread?: boolean;
  /** What each new version needs before an operator, or a workload in `confirmedBy`, confirms it. */
  readonly needs?: 'certificate' | 'distribution';
  readonly confirmedBy?: readonly Pattern[];
}

/** A compiled policy. It is immutable; a reload creates a new one. */
export interface PolicySet extends ApprovalPolicy {
  readonly hash: string;
  readonly ruleCount: number;
  readonly ownership: Ownership;
  decide(query: KeyUseQuery): Decision;
  explain(query: KeyUseQuery): ExplainedDecision;
  /** Includes deny rules, dry runs and the rules of a delegating subject. Rules without dynamic terms are omitted. */
  contentReaders(query: KeyUseQuery): ContentReader[];
  /**
   * True if `decide` denies the request, and would allow it from an address that the rules' `networks` treat differently.
   * Limits and approvals are not considered. It evaluates nothing if no rule for the caller and key has `networks`.
   */
  isDeniedOnlyByAddress(query: KeyUseQuery): boolean;
  /**
   * False if `networks` keep the workload from doing anything from `address`, which is empty if unknown: every allow
   * rule excludes the address, or deny rules cover all that the others grant. A deny rule with `when` or `windows` leaves
   * some requests, and does not count. True for an ID without allow rules. Roles and approvers are not considered.
   * If all allow rules that name the workload exactly have `networks`, only those count. Beside an enforced allow rule, a
   * dry run does not count.
   */
  worksFrom(spiffeId: string, address: string, now: number): boolean;
  /** True if some allow rules of the workload have `networks`, and none of those has the address. */
  missesNetworks(spiffeId: string, address: string): boolean;
  /**
   * False if `rule`, or a deny rule, refuses this caller whatever it sends and whenever it calls: for its evidence, its
   * claims or its address. Of `decisionInputs`, only those count. Also false if the outcome depends on comparing the
   * request with one of `otherClaims`, in which the caller differs from the requester.
   */
  admitsCaller(query: KeyUseQuery, rule: string, otherClaims: readonly ClaimName[]): boolean;
  decideMethod(query: MethodQuery): MethodDecision;
  /** With `subject`, returns those that both may perform. `GetPublicKey` and `ListKeys` must hide a key with none. */
  usableOperations(spiffeId: string, key: string, subject?: string): readonly Operation[];
  /** Returns the key patterns of this workload's allow rules. Every key with `usableOperations` matches one of them. */
  keyPatterns(spiffeId: string): readonly Pattern[];
  /** Returns the ids of the allow and deny rules that `decide` considers for this query, ignoring `decisionInputs`. */
  applicableRuleIds(query: KeyUseQuery): string[];
  /** Returns the ids of the allow rules for a workload, key and operation, whatever their algorithms and terms. */
  allowRuleIds(spiffeId: string, key: string, operation: Operation): string[];
  /** Every allow rule by id, with its `dormant-after`, `freshness` and `not-before` (in Unix milliseconds). */
  readonly allowRules: ReadonlyMap<
    string,
    {
      readonly dormantAfterMs?: number | undefined;
      readonly notBefore?: number | undefined;
      readonly freshnessMs?: number | undefined;
      /** True if the rule has limits, guards or a quorum. */
      readonly isStateful?: boolean;
    }
  >;
  /** Returns the allow rules whose `workloads` match this SPIFFE ID, in file order. */
  ownRules(spiffeId: string, identity: IdentityInputs): OwnRule[];
  /** False if a typed signing allow rule names the key, because raw signing could bypass that rule's constraints. */
  takesRawSigning(key: string): boolean;
  /** True if an allow rule with `sign` names the key, for any workload. */
  hasSignRule(key: string): boolean;
  /** False if a rule asks for votes before the key signs, and none allows `sign-certificate` with it. */
  mayBeIssuer(key: string): boolean;
  /** Returns the quorums of the allow rules that name the key. */
  quorumsOnKey(key: string): Quorum[];
  /** True if an allow rule with `claim-key` names the key. It reads every rule, so no request calls it. */
  isClaimable(key: string): boolean;
  /** `now` if an applicable allow rule, including the `subject`'s, sets `jwt.notBefore: now` and none sets `none`. */
  jwtNotBefore(spiffeId: string, key: string, subject?: string): JwtNotBefore;
  /** Returns the workload's share of a busy token, from 1 to 1000. Defaults to 100. */
  weight(spiffeId: string): number;
  /** Returns the quorum that must approve this Admin method, if any. The key name may be malformed. */
  lifecycleQuorum(method: string, key: string): Required<Pick<Allowance, 'rule' | 'quorum'>> | undefined;
  keyTerms(key: string): KeyPolicy | undefined;
  residencyOf(key: string): KeyPolicy['residency'];
  /** Searches all rules on the first call. */
  budgets(): readonly Budget[];
  /** Returns the budgets and rate limits that rules enforce at a time, in Unix milliseconds. Searches all rules. */
  limitsAt(now: number): readonly Budget[];
  readonly guessLimits: readonly GuessLimit[];
  guessLimitOf(key: string): GuessLimit | undefined;
  isCanary(key: string): boolean;
  /** The claim values that the rule's `when` lists, as `SOURCE:CLAIM=VALUE`. Searches all rules. */
  pinsOf(rule: string): readonly string[];
  /** The `other-regions` of each rule that sets it, by rule id. */
  readonly otherRegions: ReadonlyMap<string, readonly string[]>;
  /** Every publication path, including those that have no keys yet. */
  readonly publications: readonly Publication[];
  certificateProfile(id: string): CertificateProfile | undefined;
  readonly certificateProfiles: readonly CertificateProfile[];
  /** Every quorum: `governance` first, then `lifecycle` rules, then other rules. */
  readonly quorums: readonly { readonly rule: string; readonly quorum: Quorum }[];
  /** Dry-run rules, including expired ones. The caller must compare `until` with its clock. */
  readonly observing: readonly { readonly rule: string; readonly until: number }[];
  /** Windows fail closed if the clock uncertainty exceeds this. */
  readonly maxClockDoubtMs: number;
}

/** A certificate profile in the form that the certificate builder uses. Durations are in seconds. */
export interface CertificateProfile {
  readonly id: string;
  /** For a tenant's profile, the tenant's key prefix. The profile applies only to keys under it. */
  readonly keyPrefix?: string;
  readonly issuer: string;
  readonly subject: {
    readonly [attribute in 'C' | 'ST' | 'L' | 'O' | 'OU' | 'CN' | 'serialNumber']?: string;
  };
  readonly names: {
    readonly dns?: readonly string[];
    readonly uri?: readonly string[];
    readonly email?: readonly string[];
    readonly ip?: readonly string[];
  };
  readonly wildcards?: boolean;
  readonly validity: { readonly max: number; readonly default?: number; readonly backdate?: number };
  readonly keyUsage: readonly (
    | 'digitalSignature'
    | 'nonRepudiation'
    | 'keyEncipherment'
    | 'dataEncipherment'
    | 'keyAgreement'
    | 'keyCertSign'
    | 'cRLSign'
  )[];
  readonly extKeyUsage?: readonly string[];
  readonly ca?: { readonly pathLength?: number };
  readonly possession?: 'csr' | 'none';
  readonly mlDsaIssuer?: boolean;
  readonly mlDsaSubjects?: boolean;
  readonly crl?: { readonly validity: number; readonly baseUrl?: string };
}

/** A parsed pattern, as in rule/pattern.ts, whose folder imports this file. */
interface Pattern {
  readonly text: string;
  readonly segments: readonly string[];
  readonly exact: boolean;
}
