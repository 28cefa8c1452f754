/** Defines the types for approvers, quorums and governance. */

/** The rule id under which policy changes are approved. */
export const GOVERNANCE_RULE = 'governance';

export const APPROVAL_METHODS = ['sshsig', 'jws', 'webauthn'] as const;
export type ApprovalMethod = (typeof APPROVAL_METHODS)[number];

export type ApproverKey =
  /** An authorized_keys line, such as `ssh-ed25519 AAAA…`. FIDO (`sk-`) keys are supported. */
  | { readonly method: 'sshsig'; readonly publicKey: string }
  /** A public JWK as JSON (RFC 7517). */
  | { readonly method: 'jws'; readonly publicKey: string }
  /** A passkey: its credential id and COSE public key (RFC 9053), both in base64url. */
  | {
      readonly method: 'webauthn';
      readonly credentialId: string;
      readonly publicKey: string;
    };

export interface Approver {
  /** An opaque name that identifies the approver in audit entries and approval requests. */
  readonly id: string;
  readonly keys: readonly ApproverKey[];
  /** The ID with which the approver calls Approvals. `alsoRequestsAs` matches the same person's other identities. */
  readonly spiffeId: string | undefined;
  /** Set for `spiffeId: none`. */
  readonly hasNoSpiffeId?: true;
  readonly alsoRequestsAs: readonly string[];
  readonly alsoActsAs?: readonly ActorLink[];
}

/** Identifies an approver in an issuer's tokens, such as by GitHub's `actor_id`. */
interface ActorLink {
  readonly issuer: string;
  readonly claim: string;
  readonly value: string;
}

/** A number of seats, each of which any member of `groups` can fill. */
export type Seats = { readonly approvals: number; readonly groups: readonly string[] };

/** One way to meet a quorum: parts that must each be met, by different people. */
export type Branch = readonly Seats[];

export interface Quorum {
  /** The fewest approvers who can meet the quorum, at least 1. Only `seatsMet` says whether some approvers do. */
  readonly approvals: number;
  /** Group names; a member of any of them counts. */
  readonly groups: readonly string[];
  /** The parts that must each be met, by different people. `groups` then has the groups of every part. */
  readonly all?: readonly Seats[];
  /** The branches of which one must be met. `groups` then has the groups of every branch. Excludes `all`. */
  readonly any?: readonly Branch[];
  /** Quorums that must each be met, where one vote counts in all of them. Only a policy change needs that. */
  readonly each?: readonly Quorum[];
  /** The waiting period between the vote that meets the quorum and the first use. Whole seconds, less than `withinMs`. */
  readonly waitMs?: number;
  /** The time allowed from the request until it is approved and used. */
  readonly withinMs: number;
  readonly uses: number;
  readonly methods: readonly ApprovalMethod[];
  /** Allows approval of digests. The approval request then says `content not shown`. */
  readonly blind: boolean;
  /** Waives the FIDO user presence (UP) and user verification (UV) checks. */
  readonly withoutPresence: boolean;
  /** `act` approves exactly this request, and `manifest` a list of files. `rule` is a standing grant for any request that the rule allows. */
  readonly covers: 'act' | 'rule' | 'manifest';
  /** The claims whose values approvers sign and every use must have, sorted. */
  readonly bind?: readonly string[];
  /** Marks a break-glass rule, whose use is flagged in the audit log, metrics and webhooks. */
  readonly emergency: boolean;
}

/** The quorum that must approve policy changes. */
export type Governance = Pick<
  Quorum,
  'approvals' | 'groups' | 'all' | 'any' | 'waitMs' | 'withinMs' | 'methods'
>;

export interface ApprovalPolicy {
  /** `sha256:<hex>` of the file. */
  readonly hash: string;
  readonly approvers: ReadonlyMap<string, Approver>;
  /** Returns the ids of a group's current members. Empty if the group does not exist. */
  groupMembers(group: string): ReadonlySet<string>;
  /**
   * Returns the canonical JSON that approvals are bound to (see `decide/authority.ts`); only a change to it voids them.
   * `rule` can be a `lifecycle` rule or `governance`. Empty for an unknown rule, under which nothing can be approved.
   */
  authorityOf(rule: string, spiffeId: string, key: string): string;
  /** Returns the `description` of a rule that has a quorum, or ''. Approvals are not bound to it. */
  ruleDescription(rule: string): string;
  /** True if the SPIFFE ID is the approver's, which forbids approval. Also true for an unknown approver. */
  isOwnRequest(approver: string, spiffeId: string): boolean;
  /** Returns the IDs of the roles whose `members` match this SPIFFE ID. */
  ownRoles(spiffeId: string): string[];
  /** If undefined, write access to the file is enough to change the policy. */
  readonly governance: Governance | undefined;
  readonly ownership: { readonly tenants: readonly { readonly id: string }[] };
}
