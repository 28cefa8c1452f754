/** Defines the usage totals that the audit log provides for each key version. */

/** Totals for one key version, operation, token and runtime manifest. A combination may have several records. */
export interface VersionUse {
  readonly key: string;
  readonly version: number;
  readonly operation: string;
  /** Leaf index of the runtime manifest that the entries cite. */
  readonly generation: number;
  /** Token serial. */
  readonly token: string;
  /** Attempts that used the key or may have used it. */
  readonly uses: number;
  /** Uses whose result has no known expiry, which means everything except JWTs and certificates. */
  readonly unexpiring: number;
  /** When the last expiring result expires, in Unix milliseconds. 0 if there is none. */
  readonly expiresAt: number;
  /** When a caller last requested this version explicitly (RFC 3339). Empty if no caller has. */
  readonly pinnedAt: string;
}

export interface VersionUses {
  /** Returns totals over all durable entries, however long the log is. @throws AuditError */
  versionUses(key: string): Promise<readonly VersionUse[]>;
}
