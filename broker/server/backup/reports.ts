/** What `lastmile backup` and `lastmile restore` have done for them. Paths are absolute; methods throw CliError. */

export interface Backups {
  create(options: CreateOptions): Promise<BackupReport>;
  /** @param verifierKeys C2SP vkeys; without any, no signature is checked */
  verify(directory: string, verifierKeys: readonly string[] | undefined): Promise<BackupReport>;
  restore(options: RestoreOptions): Promise<RestoreReport>;
}

export interface CreateOptions {
  readonly configPath: string;
  /** Is not there yet. */
  readonly directory: string;
  /** Calls Admin.SnapshotState. Undefined: no broker runs. */
  readonly snapshot: (() => Promise<{ readonly file: string; readonly leafIndex: number }>) | undefined;
}

export interface BackupReport {
  readonly origin: string;
  /** RFC 3339. */
  readonly createdAt: string;
  /** Published entries, pruned ones included. */
  readonly entries: number;
  /** Entries before this leaf index are in the archive, and not in the backup. */
  readonly prunedBefore: number;
  readonly files: number;
  readonly bytes: number;
  /** What the log's key vouches for, by the keys that were given. */
  readonly signed: 'log and state' | 'log' | 'not checked';
}

export interface RestoreOptions {
  readonly configPath: string;
  readonly backup: string;
  readonly reason: string;
  readonly verifierKeys: readonly string[] | undefined;
  /** The log in `audit.directory` has survived, and goes on. */
  readonly keepLog: boolean;
  /** A state's directory that is newer than the backup's. */
  readonly state: string | undefined;
  /** A log's directory that is newer than the backup's. */
  readonly log: string | undefined;
  /** A sink's JSON lines. */
  readonly entries: string | undefined;
}

export interface RestoreReport {
  /** Of the log that the broker writes from now on. */
  readonly origin: string;
  /** Of the entry that records the restore. */
  readonly leafIndex: number;
  /** Absent: the log goes on. */
  readonly newLog?: {
    readonly predecessor: string;
    /** C2SP vkey under the new origin; empty: the log has no key. */
    readonly verifierKey: string;
    /** The last entry of the old log that was read. */
    readonly knownUntil: { readonly leafIndex: number; readonly time: string };
    /** Leaf indexes before it that were nowhere, the first and the last of each stretch. */
    readonly gaps: readonly (readonly [number, number])[];
  } & Restricted;
}

/** What counts as used up, because nobody knows. */
export interface UsedUp {
  readonly voidApprovals: number;
  /** Ids of the rules whose limits for life are used up. */
  readonly spentRules: readonly string[];
  /** Ids of the rules with guards, which are frozen. */
  readonly frozenRules: readonly string[];
}

/** What a restore has taken away, or could not bring back. */
export interface Restricted extends UsedUp {
  /** All that are in force, those included. */
  readonly freezes: number;
  /** Keys that do not encrypt until they are rotated. */
  readonly decryptOnly: readonly string[];
  readonly pausedRotations: readonly string[];
  readonly pausedPlans: readonly string[];
  /** `KEY@VERSION` whose time to be destroyed begins anew. */
  readonly delayedDestructions: readonly string[];
  /** `KEY#VERSION (state)` that entries tell of, and the state lacks. */
  readonly lostVersions: readonly string[];
  /** Hash of the policy that was activated last, where its text is nowhere; empty otherwise. */
  readonly lostPolicy: string;
}

export interface LeaveOptions {
  readonly configPath: string;
  readonly reason: string;
  /** No other broker has used anything that this one has not seen, and none will. */
  readonly isNothingLost: boolean;
}
