/**
 * Defines the calls from the approvers' pages. The control gateway forwards JSON posted to `/api/<name>` unparsed,
 * and `api/approver-pages/server/webauthn-pages.ts` makes every decision.
 */
export const PAGE_CALLS = [
  'sign-in-challenge',
  'sign-in',
  'sign-out',
  'approvals',
  'approval',
  'attachment',
  'approve',
  'reject',
] as const;
export type PageCallName = (typeof PAGE_CALLS)[number];

/** The gateway rejects longer bodies. */
export const MAX_PAGE_BODY_BYTES = 16 * 1024;

export interface PageCall {
  readonly name: PageCallName;
  /** The client's address without the port, as reported by the gateway. */
  readonly peer: string;
  /** The sign-in cookie: 32 random bytes in base64url. Undefined if the browser sent none. */
  readonly signIn: string | undefined;
  /** Unparsed JSON. */
  readonly body: string;
}

/** Why a call was refused. The page has a message for each value. */
export type PageRefusal =
  'signed-out' | 'request-invalid' | 'not-found' | 'refused' | 'too-many-requests' | 'unavailable';

export type PageResponse =
  | {
      readonly ok: true;
      readonly body: object;
      /** A new sign-in cookie to set, or null to clear the cookie. */
      readonly signIn?: string | null | undefined;
    }
  | {
      readonly ok: false;
      readonly reason: PageRefusal;
      /** Shown to the approver. */
      readonly message: string;
      readonly signIn?: null | undefined;
    };

/** An AuthenticatorAssertionResponse (WebAuthn level 3, section 5.2.2), with each field in base64url. */
export interface PasskeyAssertion {
  readonly credentialId: string;
  readonly authenticatorData: string;
  readonly clientDataJson: string;
  readonly signature: string;
}

export interface SignInChallenge {
  /** The base64url challenge that the `sign-in` assertion must sign. */
  readonly challenge: string;
}

/** The response to `sign-in`, whose request body is a `PasskeyAssertion`. */
export interface SignedIn {
  readonly approver: string;
  /** Base64url ids of the approver's passkeys. */
  readonly credentialIds: readonly string[];
  /** When the sign-in expires (RFC 3339). It expires earlier if the approver is idle. */
  readonly signedInUntil: string;
}

export interface ApprovalSummary {
  readonly id: string;
  readonly operation: string;
  readonly key: string;
  /** The one key version that the request covers, or 0. */
  readonly keyVersion?: number;
  /** A SPIFFE ID, or `<actor> for <subject>` for a delegated request. */
  readonly requester: string;
  readonly rule: string;
  /** RFC 3339. */
  readonly notAfter: string;
  readonly approvals: number;
  readonly approvalsNeeded: number;
  /** Under `all` or `any`, the seats that are still open, in words. Otherwise empty. */
  readonly openSeats?: string;
  /** During the waiting period, when it ends, in RFC 3339. */
  readonly waitsUntil?: string | undefined;
  /** True if this approver has not voted on an open request, and a vote would bring it no nearer to its quorum. */
  readonly fillsNoSeat?: boolean;
  /** Why an open request cannot be used whatever its votes, or empty. */
  readonly blocked?: string;
  readonly vote: 'approve' | 'reject' | 'none';
  readonly isEmergency: boolean;
  readonly state: string;
  /** RFC 3339. */
  readonly openedAt: string;
  /** The requester's unverified reason, or empty. */
  readonly claimedReason: string;
  /** The verified repository and ref of the opening request, if it had them. */
  readonly source?: string;
  /** The uses spent, and the uses allowed. */
  readonly used: number;
  readonly uses: number;
  /** Set if `earlierRejections` has any: `same` if one of them asked for the same thing. */
  readonly rejectedBefore?: 'same' | 'similar' | undefined;
}

/** A rejected request that resembles this one, and that this approver may see. */
export interface EarlierRejection {
  readonly id: string;
  /** The approver who rejected it, and when (RFC 3339). */
  readonly by: string;
  readonly at: string;
  readonly reason: string;
  /** True if it asked for the same thing. Otherwise it only had the same requester, operation and key. */
  readonly isSame: boolean;
  /** Who made the rejected request. It may be another requester than this one's. */
  readonly requester: string;
}

export type SignedSeats = readonly { readonly approvals: number; readonly groups: readonly string[] }[];

/**
 * Mirrors `ApprovalRequest` in broker/approvals/request/approval-request.ts, which needs Node's types.
 * `signedDocument` in page-approvals.ts does not compile while a member is missing here.
 */
export interface SignedRequest {
  readonly v: number;
  readonly origin: string;
  readonly requester: string;
  readonly onBehalfOf?: { readonly subject: string; readonly priorActors: readonly string[] };
  readonly context?: Readonly<Record<string, string | undefined>>;
  readonly bound?: Readonly<Record<string, string>>;
  readonly operation: string;
  readonly key: string;
  readonly version: number;
  readonly algorithm: string;
  readonly content:
    | { readonly kind: 'shown'; readonly type: string; readonly text: string; readonly sha256: string }
    | { readonly kind: 'message'; readonly text: string; readonly sha256: string; readonly bytes: number }
    | { readonly kind: 'attached' | 'not-shown'; readonly sha256: string; readonly bytes: number }
    | { readonly kind: 'manifest'; readonly sha256: string; readonly bytes: number; readonly files: number }
    | { readonly kind: 'any' };
  readonly rule: string;
  readonly all?: SignedSeats;
  readonly any?: readonly SignedSeats[];
  readonly waitSeconds?: number;
  readonly authority: string;
  readonly notBefore: string;
  readonly notAfter: string;
  readonly uses: number;
  readonly nonce: string;
}

/** The response to `approvals`. */
export interface ApprovalList extends SignedIn {
  readonly open: readonly ApprovalSummary[];
  /** The approved requests and standing grants that have uses left, and so can still be rejected. */
  readonly approved: readonly ApprovalSummary[];
  /** The latest closed requests, newest first. */
  readonly recent: readonly ApprovalSummary[];
  /** Each is false if a limit was reached, so that older requests may be missing from its list. */
  readonly isOpenComplete: boolean;
  readonly isApprovedComplete: boolean;
  readonly isRecentComplete: boolean;
}

/** The response to `approval`, whose request body is `{ id }`. */
export interface ApprovalDetail extends ApprovalSummary {
  /** The requester's justification. Empty if none was given. */
  readonly why: string;
  /** From the active policy, or empty. */
  readonly ruleDescription: string;
  /** The quorum's terms that the document lacks, as sentences. */
  readonly unsignedTerms?: readonly string[];
  /** One for each approver who approved. `lost` says why the vote no longer counts, or is empty. */
  readonly votes: readonly { readonly approver: string; readonly lost: string }[];
  readonly closedBy: string;
  readonly closeReason: string;
  /** The canonical document. The passkey signs the SHA-256 of the domain separator and this text. */
  readonly document: string;
  readonly hasAttachment: boolean;
  /** Why `attachment` would not return the content, as a sentence. */
  readonly contentGone?: string | undefined;
  readonly canApprove: boolean;
  /** True if a rejection by this approver would stop the request, whatever their vote. */
  readonly canReject: boolean;
  /** The longest reason that `reject` accepts, in UTF-8 bytes after trimming. */
  readonly maxReasonBytes: number;
  /** The latest few: those with `isSame` first, and then the newest first. */
  readonly earlierRejections: readonly EarlierRejection[];
  /** How many more there are. */
  readonly moreRejections: number;
  /** Why this approver cannot approve an open request. */
  readonly whyNot?: string | undefined;
  /** The opening request's verified claims and measurements. They are not signed. */
  readonly claims?: Readonly<Record<string, string>> | undefined;
  /** A bare digest in hex, which the page checks against the signed hash. */
  readonly digest?: string | undefined;
}

/** The response to `attachment`, whose request body is `{ id }`. */
export interface AttachedContent {
  /** base64. */
  readonly content: string;
}

/** Answers `reject` (`{ id, reason }`) and `approve` (`id`, a `PasskeyAssertion` and any `contentProof`). */
export interface VoteResult {
  readonly state: string;
  /** For a rejection, what it stopped and how many uses were already spent, as sentences. */
  readonly outcome?: string;
}
