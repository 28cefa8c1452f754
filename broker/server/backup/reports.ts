/** Defines the options and reports of `backup` and `restore`. Paths are absolute, and methods throw CliError. */

export interface Backups {
  create(options: CreateOptions): Promise<BackupReport>;
  addToSeries(options: SeriesOptions): Promise<SeriesReport>;
  /** @param verifierKeys C2SP vkeys; if undefined, signatures are not checked */
  verify(directory: string, verifierKeys: readonly string[] | undefined): Promise<BackupReport>;
  restore(options: RestoreOptions): Promise<RestoreReport>;
  discardHistory(options: DiscardOptions): Promise<DiscardReport>;
}

export interface DiscardOptions {
  readonly configPath: string;
  readonly reason: string;
  /** The keys on the tokens are another broker's, and this one had no earlier data. */
  readonly isNothingLost: boolean;
}

export interface DiscardReport {
  readonly origin: string;
  readonly leafIndex: number;
  readonly history: 'discarded' | 'nothing-lost';
  readonly dataId: string;
  /** The number of unclaimed pool keys that are now spent. Absent if there were none. */
  readonly spentPoolKeys?: number;
}

export interface CreateOptions {
  readonly configPath: string;
  /** Must not exist yet. */
  readonly directory: string;
  /** Calls Admin.SnapshotState. Undefined if the broker is stopped. */
  readonly snapshot: (() => Promise<{ readonly file: string; readonly leafIndex: number }>) | undefined;
  /** Reads the credentials that `snapshot` needs. Called before the command gives up root, if it does. */
  readonly loadCredentials?: (() => Promise<unknown>) | undefined;
}

/** `directory` holds the series of backups, and may exist. */
export interface SeriesOptions extends CreateOptions {
  /** The number of this log's backups that remain, including the new one. */
  readonly keep: number;
}

export interface SeriesReport extends BackupReport {
  /** The new backup's name in the directory. */
  readonly name: string;
  readonly deleted: readonly string[];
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
  /** The parts covered by a signature from the given verifier keys. */
  readonly signed: 'log and state' | 'log' | 'not checked';
}

export interface RestoreOptions {
  readonly configPath: string;
  readonly backup: string;
  readonly reason: string;
  readonly verifierKeys: readonly string[] | undefined;
  /** Continue the surviving log in `audit.directory`. */
  readonly keepLog: boolean;
  /** A state directory that is newer than the backup. */
  readonly state: string | undefined;
  /** A log directory that is newer than the backup. */
  readonly log: string | undefined;
  /** Path of a sink's JSON lines. */
  readonly entries: string | undefined;
}

export interface PolicyFileReport {
  /** The policy file's hash, if the broker will not apply the file because its policy was superseded. */
  readonly supersededPolicyFile?: string | undefined;
}

export interface RestoreReport extends PolicyFileReport {
  readonly origin: string;
  readonly leafIndex: number;
  /** Absent if the existing log continues. */
  readonly newLog?: {
    readonly predecessor: string;
    /** C2SP vkey for the new origin, or empty if the log has no key. */
    readonly verifierKey: string;
    /** The last entry of the old log that was read. */
    readonly knownUntil: { readonly leafIndex: number; readonly time: string };
    /** Inclusive ranges of earlier leaf indexes that no source contained. */
    readonly gaps: readonly (readonly [number, number])[];
  } & RestoreRestrictions;
}

/** The approvals, budgets and guards that are treated as exhausted because their recent use is unknown. */
export interface ExhaustedAllowances {
  readonly voidApprovals: number;
  /** IDs of the rules whose budgets are now exhausted. */
  readonly spentRules: readonly string[];
  /** IDs of the rules with guards, which are now frozen. */
  readonly frozenRules: readonly string[];
  /** The number of unclaimed pool keys that are now spent. Absent if there were none. */
  readonly spentPoolKeys?: number | undefined;
}

export interface EarlierMembersReport {
  /** The origins of the old cluster's other members whose logs still need `cluster final-log`. */
  readonly uncountedMembers: readonly string[];
}

export interface RestoreRestrictions extends ExhaustedAllowances, EarlierMembersReport {
  /** Number of active freezes, including those of `frozenRules`. */
  readonly freezes: number;
  /** Keys that do not encrypt until they are rotated. */
  readonly decryptOnly: readonly string[];
  readonly pausedRotations: readonly string[];
  readonly pausedPlans: readonly string[];
  /** Each `KEY@VERSION` whose destruction delay restarts. */
  readonly delayedDestructions: readonly string[];
  /** Each `KEY#VERSION (state)` that appears in the log but is missing from the state. */
  readonly lostVersions: readonly string[];
  /** Hash of the last activated policy if its text is lost, otherwise empty. */
  readonly lostPolicy: string;
}

export interface LeaveOptions {
  readonly configPath: string;
  readonly reason: string;
  /** The operator asserts that this broker has seen every use by the other brokers, and that there will be no more. */
  readonly isNothingLost: boolean;
}
