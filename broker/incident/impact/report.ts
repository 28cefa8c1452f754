/** Defines the query of `lastmile audit impact` and its `--json` report, with all times as RFC 3339 in UTC. */

import type { Filter } from '../../audit/query/filter.ts';
import type { Restriction } from '../../audit/query/restrictions.ts';
import type { Text } from '../../common/advice.ts';

export const SUSPECT_KINDS = [
  'workload',
  'credential',
  'ca',
  'issuer',
  'approver',
  'rule',
  'subject',
  'key',
  'token',
  'firmware',
  'module',
  'generation',
  'peer',
] as const;
export type SuspectKind = (typeof SUSPECT_KINDS)[number];

/** An item that is assumed to be compromised. docs/guides/assess-impact.md gives the name format for each kind. */
export interface Suspect {
  readonly kind: SuspectKind;
  readonly name: string;
  /** For a credential, the other fingerprints of the same certificate. Undefined if they are unknown. */
  readonly aliases?: readonly string[];
  /** For a certificate file, the hex SHA-256 of its SubjectPublicKeyInfo, and its SPIFFE ID. */
  readonly publicKey?: string;
  readonly holder?: string | undefined;
}

export type Window = {
  readonly since?: string | undefined;
  /** Exclusive. */
  readonly until?: string | undefined;
};

export interface ImpactQuery extends Window {
  /** An entry is affected if it involves any of these. */
  readonly suspects: readonly Suspect[];
  /** Restricts issuer suspects to evidence in which each of these claims has one of the listed values. */
  readonly claims?: ReadonlyMap<string, readonly string[]> | undefined;
  /** Groups the single issuer's uses by a claim. Uses with a known-good value are not affected. */
  readonly split?:
    | { readonly claim: string; readonly knownGood?: ReadonlySet<string> | undefined }
    | undefined;
  /** Entries that are not affected although they involve a suspect, such as the owner's uses of a copied credential. */
  readonly except?: Filter | undefined;
  /** By suspect name, the time of the unfreeze that ended an incident. The default is the last one in the logs. */
  readonly unfrozenAt?: ReadonlyMap<string, string>;
  /** Maximum rows per list. It limits no count. */
  readonly limit: number;
  /** Maximum entries to read of each kind that the index cannot judge. More than that make the report incomplete. */
  readonly examine?: number | undefined;
}

export const DEFAULT_EXAMINED = 100_000;

export interface Citation {
  /** Set if the entry is in another log than the report's. */
  readonly origin?: string | undefined;
  readonly leaf: number;
  readonly time: string;
}

export interface Span {
  readonly count: number;
  readonly firstAt: string;
  readonly lastAt: string;
  readonly firstLeaf: number;
  readonly lastLeaf: number;
  /** The logs of these leaf indexes, if several logs were merged. */
  readonly firstOrigin?: string | undefined;
  readonly lastOrigin?: string | undefined;
}

/**
 * - `released`: the caller received the result.
 * - `unknown`: the token may have run the operation.
 * - `failed`: the token ran it, but the caller received an error, as for a rejected ciphertext.
 * - `refused`: no key was used.
 */
export type Outcome = 'released' | 'unknown' | 'failed' | 'refused';

export interface Activity extends Span {
  readonly kind: string;
  readonly workload: string;
  readonly operation: string;
  readonly key: string;
  readonly outcome: Outcome;
  readonly reason: string;
}

export interface Use extends Citation {
  readonly workload: string;
  readonly onBehalfOf: string | undefined;
  readonly credential: string | undefined;
  readonly peer: string | undefined;
  readonly operation: string;
  readonly key: string | undefined;
  readonly version: number | undefined;
  readonly rule: string | undefined;
  /** SHA-256, hex, as `sha256sum` prints it. Plaintexts and MACs have none. */
  readonly input: string | undefined;
  readonly output: string | undefined;
  /** `SHA-384` or `SHA-512` if the caller sent such a digest. `input` is then the SHA-256 of that digest. */
  readonly prehash?: string | undefined;
  /** Leaf index of an earlier entry about the same use. */
  readonly repeats: number | undefined;
}

export interface Listed<T> {
  /** The total, regardless of the limit. */
  readonly count: number;
  /** Newest first. */
  readonly listed: readonly T[];
}

interface DataKey extends Use {
  /** SHA-256, hex, of the wrapped key, which is stored beside the data that it protects. */
  readonly wrapped: string | undefined;
  /** For an unwrapped data key, the entry that generated it. */
  readonly generated: (Citation & { readonly workload: string }) | undefined;
  /** The latest later unwrapping by an unaffected request, which shows that the data is still in use. */
  readonly lastOpened: Citation | undefined;
}

export interface DataKeys extends Listed<DataKey> {
  readonly generated: number;
  /** Distinct data keys that affected requests unwrapped but did not generate. */
  readonly unwrapped: number;
  /** Decryptions that may each have exposed another data key: unexamined, or of a ciphertext with no entry. */
  readonly untraced: number;
}

/** JWTs or certificates. `count` includes only those that are still valid. */
export interface Expiring
  extends Listed<Use & { readonly expiresAt: string | undefined; readonly serial: string | undefined }> {
  readonly expired: number;
  readonly revoked: number;
  /** Beyond `examine`, so each may still be valid. The report then has a gap. */
  readonly unexamined: number;
}

export interface AffectedKey {
  readonly key: string;
  readonly version: number;
  /**
   * The worst harm in any of the logs.
   * - `exposed`: the key material may be stolen.
   * - `misused`: the attacker's outputs are accepted until the version is withdrawn.
   * - `issued`: it signed only JWTs or certificates, which expire.
   * - `data-lost`: it disclosed plaintexts or data keys, which rotation cannot undo.
   */
  readonly harm: 'exposed' | 'misused' | 'issued' | 'data-lost';
  /** `replaced`: a later version is active, but this one's output is still accepted. `retired`: no successor. */
  readonly standing: 'in-use' | 'replaced' | 'retired' | 'suspended' | 'withdrawn';
  /** The last state change. Undefined if no entry records one; the version then counts as active. */
  readonly state: (Citation & { readonly name: string }) | undefined;
  readonly successor: (Citation & { readonly version: number }) | undefined;
  /** The operations that any version of the key has performed, which show who trusts it. */
  readonly operations: readonly string[];
  /** Set if the key has signed with ES256K, so that it may control funds. */
  readonly isSecp256k1?: true;
  /** Set if the key signs the audit log. */
  readonly isLogKey?: true;
  /** Workloads that have ever used it, most recent first. */
  readonly dependents: readonly (Span & { readonly workload: string })[];
  /** Data keys and ciphertexts that it ever produced or re-encrypted. An attacker with the key can decrypt them all. */
  readonly ciphertexts: number;
}

export interface SuspectReport extends Suspect {
  readonly uses: number;
  readonly firstUse: Citation | undefined;
  /** The last use before the window or, with a known-good list, the last known-good use before `firstUse`. */
  readonly lastGoodUse: Citation | undefined;
  /** The latest use at any time. A use after the window means that the item is still in use. */
  readonly lastUse: Citation | undefined;
  readonly frozen: Citation | undefined;
  /** For an issuer narrowed by claims, the values of the first claim that are not frozen, as `ISSUER:NAME=VALUE`. */
  readonly unfrozenClaims?: readonly string[];
  /** True if the private key works despite `frozen`: with another certificate, or to unfreeze an administrator. */
  readonly isKeyUsable?: boolean;
  /** True if the freeze that answered this compromise was lifted. */
  readonly wasUnfrozen?: boolean;
  readonly recovery?: Recovery;
  /** True if neither the freeze of a workload nor its requests show whether it is an administrator. */
  readonly isRoleUnknown?: boolean;
  /** What is left to freeze. For a workload or subject, these work again when it is unfrozen. */
  readonly unfrozenCredentials?: Listed<UnfrozenCredential>;
}

/** The owner got a workload or subject back. Later requests with new credentials are not affected. */
export interface Recovery {
  readonly at: string;
  /** True if the broker also refuses the older certificates and JWTs that no log shows. */
  readonly isCutOff: boolean;
}

export interface UnfrozenCredential {
  readonly digest: string;
  /** The digest of its key, if that is known. */
  readonly key?: string | undefined;
}

/** A certificate that the broker signed for a compromised caller, and may accept as an identity. */
export interface Login extends Citation {
  /** True for a subordinate CA, whose holder can issue identities without the broker. */
  readonly isCa: boolean;
  /** The SPIFFE ID in the certificate, or the name of a CA. */
  readonly workload: string;
  readonly requester: string;
  readonly serial: string;
  readonly expiresAt: string;
  /** `frozen`: its own name or key is. `suspended`: its origin is frozen. */
  readonly status: 'valid' | 'suspended' | 'frozen' | 'revoked' | 'expired';
}

export interface ClaimBreakdown {
  readonly issuer: string;
  readonly claim: string;
  /** Key uses that the known-good list clears. Undefined without a list. */
  readonly knownGoodUses: number | undefined;
  /** Unlisted values, earliest first, with their entries of all kinds. `''` stands for evidence without the claim. */
  readonly values: readonly (Span & { readonly value: string; readonly uses: number })[];
}

/** One pair of an encryption context. A request counts once for each of its pairs. */
export interface ContextPair extends Span {
  readonly name: string;
  readonly value: string;
  /** Requests to decrypt. */
  readonly decrypted: number;
  /** Requests to generate a data key. */
  readonly generated: number;
}

/** A ciphertext under `maxDecryptions`. It cites the last affected request. */
export interface LimitedRecord extends Citation, Pick<Use, 'workload' | 'key' | 'version'> {
  /** SHA-256, hex, of the ciphertext. */
  readonly record: string | undefined;
  /** The encryption context that it was created with, if the log has that entry. */
  readonly owner: Readonly<Record<string, string>> | undefined;
  /** Used in the current epoch, by all callers. */
  readonly attempts?: number;
  readonly attemptsLeft?: number | undefined;
}

/** docs/guides/passcode-recovery.md defines the lists. */
export type LimitedRecords = Readonly<
  Record<'locked' | 'undetermined' | 'weakened' | 'reopened' | 'forged', Listed<LimitedRecord>>
>;

/** A restriction that the logs show and the verdict needs, but that a running broker does not enforce. */
export interface Unenforced extends Restriction {
  /** The broker's origin. */
  readonly member: string;
  /** Its control address, if the client profile has `controls`. */
  readonly address: string | undefined;
}

export interface ImpactReport extends Window {
  /** Set if several logs were queried, each of which gets its own report. */
  readonly origin?: string;
  /** The report covers the entries before this leaf index. */
  readonly logSize: number;
  /** Time of the last covered entry that is visible to the caller. */
  readonly endsAt: string | undefined;
  /** Entries before this leaf index were pruned, and may be in an archive. */
  readonly prunedBefore: number;
  /** Reasons why the report may be incomplete. */
  readonly gaps: readonly Text[];
  /** Reasons why the log cannot confirm containment, even if it covers the window. */
  readonly containmentUnknown?: readonly Text[];
  /** What the verdict takes for granted about accepted gaps before the window. */
  readonly containmentAssumes?: readonly Text[];
  readonly unenforced: readonly Unenforced[];
  readonly notes: readonly Text[];
  /** Number of entries for key uses that were not refused. */
  readonly uses: number;
  readonly dataKeys: DataKeys;
  readonly signed: Listed<Use>;
  readonly decrypted: Listed<Use>;
  /** These lists start with pairs that were decrypted, and among them with the name that has the fewest values. */
  readonly encryptionContexts: {
    /** The caller received a plaintext or data key that is bound to these pairs. */
    readonly disclosed: Listed<ContextPair>;
    /** Unverified pairs of denied or failed requests. Repeated denials are only counted, so theirs are missing. */
    readonly claimed: Listed<ContextPair>;
    /** Plaintexts and data keys that were disclosed without a context. The log cannot name their owners. */
    readonly without: number;
  };
  readonly maced: Listed<Use>;
  readonly encrypted: Listed<Use>;
  /** In a log's own `--json` report, this includes `rejected`. */
  readonly unknown: Listed<Use>;
  /** Ciphertexts that a token rejected. They disclosed nothing. */
  readonly rejected: Listed<Use>;
  readonly records: LimitedRecords;
  readonly certificates: Expiring;
  readonly sshCertificates: Expiring;
  readonly jwts: Expiring;
  readonly logins: readonly Login[];
  readonly suspects: readonly SuspectReport[];
  readonly claims: Readonly<Record<string, readonly string[]>>;
  readonly split: ClaimBreakdown | undefined;
  /** Every affected entry is counted in one row. */
  readonly activity: readonly Activity[];
  readonly credentials: Listed<Span & { readonly credential: string; readonly workload: string }>;
  readonly peers: Listed<Span & { readonly peer: string }>;
  /** Activity of the same credentials in unaffected entries. */
  readonly elsewhere: readonly Activity[];
  readonly keys: readonly AffectedKey[];
}
