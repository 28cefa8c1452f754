/** What the entries of a log say in sum about the uses of each key version. */

/** The uses of one version for one operation, on one token, under one software generation. Several may be about the same. */
export interface VersionUse {
  readonly key: string;
  readonly version: number;
  readonly operation: string;
  /** Leaf index of the software generation that the entries cite. */
  readonly generation: number;
  /** Token serial. */
  readonly token: string;
  /** Attempts that used the key, or may have. */
  readonly uses: number;
  /** Those of them whose result has no known expiry: everything but JWTs and certificates. */
  readonly unexpiring: number;
  /** Milliseconds of the Unix epoch at which the last of the others expires; 0: there is none. */
  readonly expiresAt: number;
  /** RFC 3339: when a caller last named this version; empty: never. */
  readonly pinnedAt: string;
}

export interface VersionUses {
  /** Of every durable entry, whatever the length of the log. @throws AuditError */
  versionUses(key: string): Promise<readonly VersionUse[]>;
}
