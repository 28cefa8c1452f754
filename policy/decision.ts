/** What a policy is asked and what it answers: the words of a decision. */

import type { IdentityFacts } from './names/identity-facts.ts';
import type { Content, FactsType, Operation } from './operations.ts';
import type { ApprovalPolicy, Quorum } from './quorum.ts';
import type { Ownership, Tenant } from './tenant.ts';

/** `now`: `nbf` is there, and is the moment of signing. */
export const JWT_NOT_BEFORE = ['now', 'none'] as const;
export type JwtNotBefore = (typeof JWT_NOT_BEFORE)[number];

/** Everything a decision about a key use may look at. Plain data; nothing is fetched. */
export interface KeyUseQuestion {
  readonly spiffeId: string;
  readonly operation: Operation;
  /** Empty for `random`, which uses no key. */
  readonly key: string;
  readonly algorithm: string;
  /**
   * What windows, conditions and typed rules look at. Without it, they do not hold in an allow rule and match in a
   * deny rule.
   */
  readonly circumstances?: Circumstances | undefined;
  /** Set by the policy itself while it asks a subject's own rules: `spiffeId` is the subject then, and this is the caller. */
  readonly actor?: string | undefined;
  /** Ids of allow rules that hold for nobody at present. A deny rule among them denies all the same. */
  readonly frozenRules?: ReadonlySet<string> | undefined;
  /** Of a broker in a cluster, in milliseconds: rules whose `freshness` is less allow nothing. */
  readonly viewAgeMs?: number | undefined;
}

/** What a condition can compute with. Frozen by whoever makes it; plain prototypes only. */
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

/** The moment and the request, as the broker saw them; all of it goes into the entry, so that it can be replayed. */
export interface Circumstances extends IdentityFacts {
  /** Milliseconds of the Unix epoch. */
  readonly now: number;
  /** How far `now` may be wrong, milliseconds; Infinity: nobody knows. Windows fail closed beyond the policy's bound. */
  readonly clockDoubtMs: number;
  /**
   * Of what is handed in: message, digest, plaintext, ciphertext; claims, CSR (without one, public key and names),
   * payload. Of data keys and random bytes: how many are asked for. For conditions and limits on bytes.
   */
  readonly bytes: number;
  readonly content: Content;
  /** The version that the caller pinned; 0: the active one. */
  readonly version: number;
  /** Typed signing: what is to be built, under its type's name. */
  readonly typed?: { readonly type: FactsType; readonly facts: Facts } | undefined;
  /** Without the port. Empty when unknown. */
  readonly peerAddress: string;
}

export type LimitScope = 'workload' | 'key' | 'workload-and-key' | 'trust-domain' | 'rule' | 'subject';

/** One of a rule's limits. All of a request are checked and consumed in one step, by whoever keeps the counters. */
export interface Limit {
  /** Names the counter: the rule's id and what is counted, but not `max`, so that a changed number keeps the count. */
  readonly id: string;
  readonly max: number;
  /** Milliseconds; undefined: for life, it never comes back. */
  readonly perMs: number | undefined;
  readonly by: LimitScope;
  readonly unit: 'calls' | 'bytes';
  /** `smooth`: no interval of `perMs` sees more than 1.1 × max. `fixed`: a window from first use. */
  readonly window: 'smooth' | 'fixed';
  /** How much may come at once, below `max`; it comes back at `max` in `perMs`, evenly. Not for life. */
  readonly burst?: number | undefined;
  /** It is of one of the subject's own rules, and counts as if the subject had asked. */
  readonly isOfSubject?: boolean | undefined;
}

/** What must hold against history. The value is reserved durably before a token is asked. */
export interface Guard {
  /** Names the history: the rule's id and the expression. */
  readonly id: string;
  readonly kind: 'monotonic' | 'unique';
  /** The value that this request brings: an integer for `monotonic`, text for `unique`. */
  readonly value: bigint | string;
}

/** One allow rule that holds, and what it costs to use it. */
export interface Allowance {
  readonly rule: string;
  /** On behalf of a subject, two rules hold together. `rule` is then the one with a quorum, or else the actor's. */
  readonly rules?: { readonly actor: string; readonly subject: string } | undefined;
  readonly limits: readonly Limit[];
  readonly guards: readonly Guard[];
  /** Absent: nobody has to agree. */
  readonly quorum?: Quorum | undefined;
  /** Windows and dates again, at the moment the operation leaves for the token. */
  isOpenAt(now: number, clockDoubtMs: number): boolean;
}

/** A rule on probation: what it would have said. Recorded, not enforced. */
export interface Observation {
  readonly rule: string;
  /** Empty: it holds, but for what only counters can say. */
  readonly missing: readonly string[];
  /** To be counted, and told when one of them would have refused. */
  readonly limits: readonly Limit[];
}

/** Everything a decision about a method of Admin, Audit or Approvals may look at. */
export interface MethodQuestion {
  readonly spiffeId: string;
  /** `Admin.CreateKey`. */
  readonly method: string;
}

export interface RuleVerdict {
  readonly rule: string;
  readonly effect: 'allow' | 'deny';
  readonly matched: boolean;
  /** It was asked about the subject that the caller acts for, not about the caller. */
  readonly forSubject?: boolean | undefined;
  /**
   * What did not hold, in words: `workload does not match`, `operation decrypt is not among sign, verify`. Of a rule that
   * matches, what is left to be done: `needs 2 approvals of treasury, within 15m`.
   */
  readonly missing: readonly string[];
}

export interface Decision {
  readonly effect: 'allow' | 'deny';
  /** The deciding rule's id; empty when no rule matched (default deny). */
  readonly rule: string;
  /** `sha256:…` of the policy file's bytes. */
  readonly policyHash: string;
  /**
   * Every allow rule that holds: what costs nothing first, then those without a quorum, then those with one, those for
   * emergencies last; each by id. The first whose limits have room decides; when that has a quorum, all have that
   * hold and have room, and what is decided is that people are to be asked. Absent: `rule` costs nothing and has no windows, or the decision is a denial.
   */
  readonly alternatives?: readonly Allowance[] | undefined;
  readonly observed?: readonly Observation[] | undefined;
  /** Of a denial by default: what the caller's identity lacks, or what is too old, in words that the caller may hear. */
  readonly missing?: readonly string[] | undefined;
  /** Of such a denial: an allow rule has `proof: required`, and the request has no proof. */
  readonly lacksProof?: boolean | undefined;
}

/** An identity at a moment: all that `evidence`, `proof` and `subjects` of a rule look at. */
export type IdentityAtMoment = IdentityFacts & Pick<Circumstances, 'now' | 'clockDoubtMs'>;

/** An allow rule, as a workload that it names may see it. */
export interface OwnRule {
  readonly id: string;
  readonly keys: string[];
  readonly operations: Operation[];
  /** What the rule's `evidence`, `proof` and `subjects` ask for and the identity lacks, in words. */
  readonly missing: string[];
}

export interface ExplainedDecision extends Decision {
  readonly considered: readonly RuleVerdict[];
}

export interface MethodDecision extends Decision {
  /** Of a denial: the caller has a role, which does not allow this method. Otherwise it has none, as a workload. */
  readonly isMember?: true | undefined;
  /** The caller is an owner of this tenant, and is to see and change nothing else. */
  readonly tenant?: Tenant | undefined;
  /** What an auditor's role may see; undefined: everything. */
  readonly scope?:
    | {
        readonly trustDomains?: readonly string[];
        readonly workloads?: readonly string[];
        readonly keys?: readonly string[];
      }
    | undefined;
}

/** Why bare bytes are not signed where `takesRawSigning` says no, as operators are told it. */
export const RAW_REFUSED =
  'a rule for typed signing names the key, which then signs bare bytes only where its catalog entry says so';

/** Where verifiers who are no clients find public keys. */
export interface Publication {
  /** The path below which they are. */
  readonly as: string;
  /** Milliseconds, whole seconds of them counting: how long verifiers may go on with what they have. */
  readonly maxAgeMs: number;
  /** What operators know of them. Of other audiences nothing is known. */
  readonly verifiers: readonly { readonly audience: string; readonly algorithms: readonly string[] }[];
}

/** What `keys` says of a key. */
export interface KeyTerms {
  readonly id: string;
  /** Undefined: nobody outside learns of it. */
  readonly publication: Publication | undefined;
  readonly rotation: RotationTerms;
  /** The one region whose tokens may have it. */
  readonly residency?: string | undefined;
  /** Milliseconds between the wish to destroy a version and the deed. Undefined: the policy does not say. */
  readonly destroyAfterMs?: number | undefined;
  readonly owner?: string | undefined;
}

/** How versions of a key are replaced: milliseconds. Undefined: the policy does not say. */
export interface RotationTerms {
  readonly everyMs: number | undefined;
  /** A count, of what a version has made. */
  readonly afterUses?: number | undefined;
  /** When automatic rotations may act. Undefined: always. */
  readonly windows?: { readonly text: string; isOpen(now: number, doubtMs: number): boolean } | undefined;
  readonly overlapMs: number | undefined;
  readonly keepMs: number | undefined;
  /** After the overlap, for workloads that do not know the next version. */
  readonly waitLimitMs: number | undefined;
  /** How far back workloads count that have looked at the key. */
  readonly lookbackMs: number | undefined;
  readonly afterLimit: 'stop' | 'activate' | undefined;
}

/** A compiled policy: immutable; a reload makes another. */
export interface PolicySet extends ApprovalPolicy {
  readonly hash: string;
  readonly ruleCount: number;
  readonly ownership: Ownership;
  decide(question: KeyUseQuestion): Decision;
  explain(question: KeyUseQuestion): ExplainedDecision;
  decideMethod(question: MethodQuestion): MethodDecision;
  /**
   * What this identity may do with this key in at least one algorithm; empty: it may not learn that the key exists.
   * For reads (`GetPublicKey`, `ListKeys`), which are allowed where any use is. With a `subject`: what both may do.
   */
  usableOperations(spiffeId: string, key: string, subject?: string): readonly Operation[];
  /** Ids of the rules, allow and deny, that `decide` considers for this question, whatever its circumstances. */
  concerning(question: KeyUseQuestion): string[];
  /** Every allow rule by its id, with its `dormant-after` and `freshness` in milliseconds and its `not-before` in those of the Unix epoch. */
  readonly allowRules: ReadonlyMap<
    string,
    {
      readonly dormantAfterMs?: number | undefined;
      readonly notBefore?: number | undefined;
      readonly freshnessMs?: number | undefined;
      /** It has limits, guards or a quorum. */
      readonly isStateful?: boolean;
    }
  >;
  /** The allow rules that name this workload, in the order of the file. */
  ownRules(spiffeId: string, identity: IdentityAtMoment): OwnRule[];
  /** False: an allow rule of typed signing names the key, so that nobody signs with it what is not understood. */
  takesRawSigning(key: string): boolean;
  /**
   * Whether a JWT has `nbf` when nobody says: `now` where allow rules about both names say so in `jwt.notBefore` and none
   * says `none`. The rules of `subject`, for whom the caller acts, count too.
   */
  jwtNotBefore(spiffeId: string, key: string, subject?: string): JwtNotBefore;
  /** Share of a busy token, 1 to 1000; 100 for whoever is not named. */
  weight(spiffeId: string): number;
  /**
   * Who has to agree before this method of Admin changes this key; undefined: nobody. The key's name need not be
   * well-formed.
   */
  lifecycleQuorum(method: string, key: string): Required<Pick<Allowance, 'rule' | 'quorum'>> | undefined;
  /** Undefined: `keys` names it nowhere. */
  keyTerms(key: string): KeyTerms | undefined;
  residencyOf(key: string): KeyTerms['residency'];
  /** `other-regions`, by the id of each rule that has it. */
  readonly otherRegions: ReadonlyMap<string, readonly string[]>;
  /** Every path that keys are published under, also while there is no key for it. */
  readonly publications: readonly Publication[];
  certificateProfile(id: string): CertificateProfile | undefined;
  readonly certificateProfiles: readonly CertificateProfile[];
  /** Everything that waits for people: `governance`, then rules of `lifecycle`, then other rules. */
  readonly quorums: readonly { readonly rule: string; readonly quorum: Quorum }[];
  /** Rules on probation; whether their time has passed is for whoever has a clock. */
  readonly observing: readonly { readonly rule: string; readonly until: number }[];
  /** Milliseconds; a clock in more doubt closes windows. */
  readonly maxClockDoubtMs: number;
}

/** What a certificate may be, as the builder of certificates takes it: durations are seconds. */
export interface CertificateProfile {
  readonly id: string;
  /** Of the tenant whose profile it is: it is for no key outside. */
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
  readonly crl?: { readonly validity: number; readonly baseUrl?: string };
}
