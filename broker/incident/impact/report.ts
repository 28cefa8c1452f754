/** The question of `lastmile audit impact`, and its report as `--json` prints it. Times are RFC 3339 in UTC. */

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
] as const;
export type SuspectKind = (typeof SUSPECT_KINDS)[number];

/** One thing that is taken to be compromised. deploy/audit/impact.md has the form of each kind's name. */
export interface Suspect {
  readonly kind: SuspectKind;
  readonly name: string;
  /** Of a credential: other fingerprints of the same certificate; undefined: not known. */
  readonly aliases?: readonly string[];
}

export type Window = {
  readonly since?: string | undefined;
  /** Exclusive. */
  readonly until?: string | undefined;
};

export interface ImpactQuestion extends Window {
  /** An entry is affected when any of them is involved. */
  readonly suspects: readonly Suspect[];
  /** Narrows the issuers to evidence that has, for each of these claims, one of its values. */
  readonly claims?: ReadonlyMap<string, readonly string[]> | undefined;
  /** Tells the uses of the one issuer apart by a claim. Those with a known-good value are not affected. */
  readonly split?:
    | { readonly claim: string; readonly knownGood?: ReadonlySet<string> | undefined }
    | undefined;
  /** Entries in each list. */
  readonly limit: number;
}

/** The entry that a statement rests on. */
export interface Citation {
  /** Where it is of another log than the report. */
  readonly origin?: string;
  readonly leaf: number;
  readonly time: string;
}

export interface Span {
  readonly count: number;
  readonly firstAt: string;
  readonly lastAt: string;
  readonly firstLeaf: number;
  readonly lastLeaf: number;
}

/**
 * `released`: the caller was given the result. `unknown`: the token may have run the operation. `failed`: it did, and the caller
 * got an error. `refused`: no key was used.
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
  /** Leaf index of an earlier entry about the same use. */
  readonly repeats: number | undefined;
}

export interface Listed<T> {
  /** Of all, whatever the limit. */
  readonly count: number;
  /** The newest first. */
  readonly listed: readonly T[];
}

interface DataKey extends Use {
  /** SHA-256, hex, of the wrapped key, which is stored beside the data that it protects. */
  readonly wrapped: string | undefined;
  /** Where it was unwrapped: its making. */
  readonly generated: (Citation & { readonly workload: string }) | undefined;
  /** The last time since then that a request which is not affected opened it: its data is still in use. */
  readonly lastOpened: Citation | undefined;
}

export interface DataKeys extends Listed<DataKey> {
  readonly generated: number;
  /** Others' data keys, each once however often it was unwrapped. */
  readonly unwrapped: number;
  /** Decryptions of which each may be one more: beyond those that were examined, or of a ciphertext that no entry made. */
  readonly untraced: number;
}

/** JWTs or certificates. `count` is of those that are still valid. */
export interface Expiring
  extends Listed<Use & { readonly expiresAt: string | undefined; readonly serial: string | undefined }> {
  readonly expired: number;
  readonly revoked: number;
  /** Each may still be valid. */
  readonly unexamined: number;
}

export interface AffectedKey {
  readonly key: string;
  readonly version: number;
  /**
   * `exposed`: the key itself may be in other hands. `misused`: what it made is accepted until it is withdrawn.
   * `issued`: it signed only JWTs or certificates, which expire. `data-lost`: it gave plaintexts or data keys away, which no rotation undoes.
   */
  readonly harm: 'exposed' | 'misused' | 'issued' | 'data-lost';
  /** `replaced`: a later version is active, and what this one made is still accepted. `retired`: the same without a successor. */
  readonly standing: 'in-use' | 'replaced' | 'retired' | 'suspended' | 'withdrawn';
  /** Its last change of state; undefined: no entry tells of one, and it is taken to be active. */
  readonly state: (Citation & { readonly name: string }) | undefined;
  readonly successor: (Citation & { readonly version: number }) | undefined;
  /** Who has used it, at any time; the last first. */
  readonly dependents: readonly (Span & { readonly workload: string })[];
  /** Data keys and ciphertexts that it has made or opened to encrypt anew, at any time. Whoever has the key opens them all. */
  readonly ciphertexts: number;
}

export interface SuspectReport extends Suspect {
  /** Key uses in the window. */
  readonly uses: number;
  readonly firstUse: Citation | undefined;
  /** Before the window; with a list of known-good values, the last of those before `firstUse`. */
  readonly lastGoodUse: Citation | undefined;
  /** At any time: one after the window means that it is still in use. */
  readonly lastUse: Citation | undefined;
  /** The freeze in force that names it. */
  readonly frozen: Citation | undefined;
}

export interface Split {
  readonly issuer: string;
  readonly claim: string;
  /** Key uses that the list clears; undefined: there is no list. */
  readonly knownGoodUses: number | undefined;
  /** The other values, the earliest first, with their entries of all kinds. `''`: the evidence lacks the claim. */
  readonly values: readonly (Span & { readonly value: string; readonly uses: number })[];
}

export interface ImpactReport extends Window {
  /** Where several logs were asked, each has a report. */
  readonly origin?: string;
  /** The report is about the entries before this leaf index. */
  readonly logSize: number;
  /** The time of the last of them that the asker sees. */
  readonly endsAt: string | undefined;
  /** Entries before this leaf index are in an archive at best. */
  readonly prunedBefore: number;
  /** Why more may be affected than the report says. */
  readonly gaps: readonly string[];
  readonly notes: readonly string[];
  /** Entries of key uses that were not refused. */
  readonly uses: number;
  readonly dataKeys: DataKeys;
  readonly signed: Listed<Use>;
  readonly decrypted: Listed<Use>;
  readonly maced: Listed<Use>;
  readonly encrypted: Listed<Use>;
  readonly unknown: Listed<Use>;
  readonly certificates: Expiring;
  readonly jwts: Expiring;
  readonly suspects: readonly SuspectReport[];
  /** As in the question. */
  readonly claims: Readonly<Record<string, readonly string[]>>;
  readonly split: Split | undefined;
  /** Every affected entry is counted in one row. */
  readonly activity: readonly Activity[];
  readonly credentials: Listed<Span & { readonly credential: string; readonly workload: string }>;
  readonly peers: Listed<Span & { readonly peer: string }>;
  /** What the same credentials did in entries that are not affected. */
  readonly elsewhere: readonly Activity[];
  readonly keys: readonly AffectedKey[];
}
