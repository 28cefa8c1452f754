/**
 * Defines audit entries and the interface for appending them. docs/reference/audit-formats.md describes every field.
 *
 * A caller submits a draft. The sequencer adds `v`, `leaf`, `time`, `salt`, `seq`, `prev` and `lastUse`, and encodes
 * it as canonical JSON (RFC 8785).
 */
export const ENTRY_VERSION = 1;

export type EntryKind =
  /** A key use decision, allow or deny, and its outcome. */
  | 'key-use'
  /** The count and time range of repeated denials. The first denial has its own entry. */
  | 'refusals'
  /** An Admin call that changed or tried to change something, or an Audit call. */
  | 'method'
  /** The runtime manifest: build, lockfile, Node, module, config and policy digests; token serial, firmware, mode. */
  | 'software-generation'
  /** A key passed or failed its self-test on a token, or its public key was recorded from the catalog. */
  | 'key-proof'
  /** A policy was activated, or a changed policy file was rejected. */
  | 'policy'
  /** A token changed state, was quarantined or was unblocked, or the broker attempted a login. */
  | 'token'
  /** An approval was requested, granted, denied or withdrawn. Its uses appear in the approved operations' entries. */
  | 'approval'
  /** A credential was issued or denied, or raw evidence was stored. */
  | 'attestation'
  | 'freeze'
  | 'unfreeze'
  /** An event of the log itself, such as opening, recovery or the loss of counts in a crash. */
  | 'log';

/** Describes an input or output. `sha256` (base64url) is present only for content that is safe to hash. */
export interface DigestedContent {
  readonly kind:
    | 'message'
    | 'digest'
    | 'signature'
    | 'ciphertext'
    | 'plaintext'
    | 'mac'
    | 'random'
    | 'data-key';
  readonly bytes: number;
  readonly sha256?: string | undefined;
}

export interface Attempt {
  /** Token serial. */
  readonly token: string;
  readonly region?: string | undefined;
  readonly outcome: 'ok' | 'failed' | 'mismatch';
  /** CKR name, or hex. */
  readonly ckr?: string | undefined;
  readonly reason?: string | undefined;
  readonly performed: 'no' | 'unknown' | 'yes';
  readonly micros: number;
  /** The calls with the key, if an attempt at a MAC or an AES encryption did not make both the result and its check. */
  readonly calls?: number | undefined;
  /** Set if the attempt only checked another attempt's MAC or ciphertext, and so is no use of its own. */
  readonly confirms?: true | undefined;
}

/** A JSON value allowed in an entry. Numbers must be finite integers. */
export type EntryValue =
  string | number | boolean | readonly EntryValue[] | { readonly [name: string]: EntryValue | undefined };

export interface EntryDraft {
  readonly kind: EntryKind;
  /** The caller's SPIFFE ID, or `lastmile` for the broker. Each subject has its own hash chain. */
  readonly subject: string;
  /** Hex SHA-256 of the leaf certificate. A `refusals` entry has it only if all its denials share it. */
  readonly credential?: string | undefined;
  /** Hex SHA-256 of the caller's canonical SubjectPublicKeyInfo. Renewal usually keeps it. */
  readonly credentialKey?: string | undefined;
  /** Hex SHA-256 of the SubjectPublicKeyInfo of each CA in the caller's X.509-SVID chain, starting with the issuer. */
  readonly authorities?: readonly string[] | undefined;
  /** The attestation result as policy rules saw it. See `Attested` in policy/names/attested.ts. */
  readonly attested?:
    | { readonly evidence: readonly object[]; readonly onBehalfOf?: { readonly subject: string } | undefined }
    | undefined;
  /** Set if the broker verified the workload's proof of possession for this request. */
  readonly proof?: true | undefined;
  /** The caller's own, unverified description of a key use. See policy/names/request-context.ts. */
  readonly callerContext?: { readonly [field: string]: string | undefined } | undefined;
  readonly peer?: string | undefined;
  /** For example `sign` or `Admin.CreateKey`. */
  readonly operation: string;
  readonly key?: string | undefined;
  readonly version?: number | undefined;
  readonly algorithm?: string | undefined;
  readonly decision: 'allow' | 'deny';
  readonly rule?: string | undefined;
  /** Policy hash. */
  readonly policy?: string | undefined;
  readonly reason?: string | undefined;
  readonly performed?: 'no' | 'unknown' | 'yes' | undefined;
  readonly input?: DigestedContent | undefined;
  readonly output?: DigestedContent | undefined;
  readonly attempts?: readonly Attempt[] | undefined;
  /** Leaf index of the current runtime manifest (a `software-generation` entry). */
  readonly generation?: number | undefined;
  readonly latencyMicros?: number | undefined;
  /** The caller's idempotency key, base64url. All entries with the same key and subject describe one use. */
  readonly request?: string | undefined;
  /** On a retry, the leaf index of the original, charged entry. Without `attempts`, the result came from the cache. */
  readonly repeats?: number | undefined;
  readonly traceId?: string | undefined;
  /** The remaining inputs to the policy decision, so that it can be replayed. At most 4 KiB as JSON. */
  readonly inputs?: { readonly [name: string]: EntryValue } | undefined;
  /** Fields specific to the entry's kind. Each kind limits their size. */
  readonly detail?: { readonly [name: string]: EntryValue | undefined } | undefined;
}

export interface Appended {
  readonly leafIndex: number;
}

type AuditReason =
  | 'AUDIT_UNAVAILABLE'
  | 'AUDIT_INCONSISTENT'
  /** The requested entries were pruned by retention. This is not a fault. */
  | 'CONFLICT'
  /** The log has no working key, so checkpoints are not signed. Entries are still written and key use continues. */
  | 'KEY_UNUSABLE'
  /** Like KEY_UNUSABLE, but the cause is that the log key's token is unreachable. */
  | 'TOKEN_UNREACHABLE';

export class AuditError extends Error {
  override readonly name = 'AuditError';
  readonly reason: AuditReason;
  constructor(reason: AuditReason, message: string, cause?: unknown) {
    super(message, cause === undefined ? undefined : { cause });
    this.reason = reason;
  }
}

export interface AuditLog {
  /** The log's name, which is the first line of its checkpoints. */
  readonly origin: string;
  /** Number of durable entries. */
  readonly size: number;
  /** Why entries cannot be written, or undefined if they can. Key use stops while this is set. */
  readonly failure: AuditError | undefined;
  /**
   * Resolves once the entry is durable. Withhold the result until then, and on AuditError.
   * @param mayWaitMs how long the entry may wait to share a write
   */
  append(draft: EntryDraft, mayWaitMs?: number): Promise<Appended>;
  /**
   * Appends a denial, coalescing repeats. The first for each subject, key, operation and reason gets a normal entry.
   * Repeats within the window resolve immediately and are summarized in one `refusals` entry when the window closes.
   * @param onCounted called for a denial that is only counted, with the leaf index of the first of its kind, if any
   */
  appendRefusal(draft: EntryDraft, onCounted?: (first?: number) => void): Promise<Appended | undefined>;
  /**
   * True while the subject is over its quota of log bytes. The caller should then close the subject's connection.
   * @param peer if it is outside the subject's networks, the quota for denials in wrong networks applies too
   */
  isOverQuota(subject: string, peer?: string): boolean;
}
