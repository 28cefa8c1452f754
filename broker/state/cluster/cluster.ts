/** What the rooms of a broker know of the other brokers. A broker that is alone has no `Cluster`. */

import type { RowsClass } from '../sqlite/database.ts';
import type { Call, CallOf } from './call.ts';
import type { Durability } from './journal.ts';

export const ASYNCHRONOUS_STANDBY =
  'fail-over may lose spends: the shared database has a standby, and no synchronous one; make it synchronous, or list it in cluster.database.never_promoted if it never takes over';

/** Another broker of the cluster, by its last heartbeat. */
export interface Peer {
  readonly origin: string;
  /** Milliseconds since then; infinite: there was none. */
  readonly silentMs: number;
  /** It has said that it ends. */
  readonly hasStopped: boolean;
  /** It runs, and was heard in the last five seconds. */
  readonly isLive: boolean;
  /** All records up to this one are in force there. */
  readonly version: number;
  /** By how much its clock is ahead of ours. */
  readonly skewMs: number;
  /** What its rooms have said with `Cluster.report`. Signed by it, and perhaps of another version of Lastmile. */
  readonly reports: Readonly<Record<string, unknown>>;
}

export interface Cluster {
  /** Of this broker's log. */
  readonly origin: string;
  /** Of the last record that this broker has gone by: its copy has that, unless it was put back. */
  readonly version: number;
  /** Milliseconds since the rooms were known to go by all that the journal has. Up to half a second while all is well; may be infinite. */
  viewAgeMs(): number;
  /** Why nothing shared can be spent or changed now, for operators; undefined: it can. */
  readonly obstacle: string | undefined;
  /** Undefined: the database has not been reached. */
  readonly durability: Durability | undefined;
  /**
   * Whether this is the broker that does what falls due: the first listed one that is live and in touch. For a moment there may be
   * none, or two: what a steward does has to be a conditional step.
   */
  readonly isSteward: boolean;
  /** The other brokers that are listed. */
  peers(): readonly Peer[];
  /**
   * `listener` is called once at first, with no calls, and then whenever these tables were changed by calls that nobody here has been
   * given the outcome of: those of other brokers, and own ones whose answer got lost. A call may have been refused by its method.
   * No calls means that anything may have changed: a listener that has fallen far behind gets none, and must read its tables again.
   * A listener that waits for I/O runs concurrently with other listeners, never with itself.
   *
   * The view counts as fresh, and the change as confirmed, once it has resolved: it puts into force and starts what takes long. When it
   * rejects it is called again. It may use ports; it may not wait for `catchUp` or `confirmed`.
   */
  follow<T extends object>(
    Rows: RowsClass<T>,
    listener: (calls: readonly CallOf<T>[]) => void | Promise<void>,
  ): Disposable;
  /** Restrictions of this broker that the journal lacks, also from before a restart. They hold here all the same. */
  unsent<T extends object>(Rows: RowsClass<T>): readonly CallOf<T>[];
  /** How many there are, of all ports. */
  readonly unsentCount: number;
  /** Resolves when the rooms go by all that the journal has now. @throws Failure STATE_UNAVAILABLE */
  catchUp(): Promise<void>;
  /**
   * Waits until all that this broker has done so far is in force at every other that is live, and by default for a second and a
   * half at most. Never rejects.
   */
  confirmed(
    withinMs?: number,
  ): Promise<{ readonly confirmed: readonly Peer[]; readonly unconfirmed: readonly Peer[] }>;
  /** Adds a small JSON value to each heartbeat. */
  report(name: string, value: () => unknown): Disposable;
  /** Sends a heartbeat now, and tells the others. */
  announce(): void;
  /** Called after each look at the database, failed ones too: twice a second, and when another broker announces. */
  watch(listener: () => void): Disposable;
}

/** What operators can do when the database and the brokers disagree. */
export interface ClusterRepair {
  /** Listed brokers that have not said what they have since the database may have lost something. */
  awaited(): readonly string[];
  /**
   * Ends the wait for these brokers, at all others. What they alone had seen is lost.
   *
   * @param alongside done in the same record, before anybody spends again
   * @throws Failure CONFLICT when nothing is in doubt, or others are awaited too; STATE_UNAVAILABLE
   */
  goOnWithout(origins: readonly string[], alongside: readonly Call[]): Promise<void>;
  /**
   * Replaces the journal in the database with this broker's copy; the others add what they have beyond.
   *
   * @throws Failure CONFLICT when the database is of another cluster; STATE_UNAVAILABLE
   */
  rewriteJournal(): Promise<void>;
}
