/** The interface through which the broker's modules use the cluster. A standalone broker has no `Cluster`. */

import { z } from 'zod';
import type { Failure } from '../../common/errors/failure.ts';
import type { RowsClass } from '../sqlite/database.ts';
import type { StartRefusal } from '../start-refusal.ts';
import type { Absence, UsedWindow } from '../tables/absence-rows.ts';
import type { LastHeartbeat } from '../tables/member-rows.ts';
import type { Call, CallOf } from './call.ts';
import type { DatabaseCondition, Durability } from './journal.ts';
import type { Obstacle } from './obstacle.ts';
import type { Trouble } from './trouble.ts';

export const UNCOMPARED =
  "this broker's answers may be incomplete until it has synchronised with its cluster: since its start, it could not check for missed changes or a reverted disk";

/** Another broker in the cluster, as of its last heartbeat. */
export interface Peer {
  readonly origin: string;
  /** Milliseconds since its last heartbeat, or infinity if it never sent one. */
  readonly silentMs: number;
  /** True if it announced its shutdown. */
  readonly hasStopped: boolean;
  /** True if it has not stopped and its last heartbeat is under five seconds old. */
  readonly isLive: boolean;
  /** It has applied all records up to this version. */
  readonly version: number;
  /** How far its clock is ahead of the local clock. */
  readonly skewMs: number;
  /** Its system time when it signed the heartbeat, in Unix milliseconds, or 0 if it never sent one. */
  readonly sentAt: number;
  /** Values from `Cluster.report`. They are signed, but may come from another version of Lastmile. */
  readonly reports: Readonly<Record<string, unknown>>;
}

/** A broker that has been a member, and is none now. Its audit log has uses that no member can report. */
export interface FormerMember {
  readonly origin: string;
  /** Unix milliseconds. Undefined if it was only dropped from `cluster.members`, and so may return. */
  readonly removedAt: number | undefined;
  readonly lastHeartbeat: LastHeartbeat | undefined;
}

/** A change of membership that this broker did not apply, because it was malformed or not authorised. */
export interface RejectedChange {
  /** The origin of the broker that signed it. */
  readonly broker: string;
  /** Phrased to follow "the change". */
  readonly why: string;
  /** When this broker rejected it, in Unix milliseconds. */
  readonly at: number;
}

/** Why a broker must stop. With `rejoins`, it is still a member, and its next start rejoins or says what to do. */
export interface Exclusion {
  readonly refusal: StartRefusal;
  readonly rejoins: boolean;
}

/** A replica of this age raises an alarm. */
export const STALE_REPLICA_MS = 2000;

/** How the shared database fails this broker. */
export interface DatabaseTrouble {
  /** Undefined if the database cannot be reached, or gives a reason that is not known here. */
  readonly condition: DatabaseCondition | undefined;
  /** It may name hosts, so only operators may see it. */
  readonly problem: string;
  /** True if calls fail now. Otherwise they are slow, or fail from time to time. */
  readonly isFailing?: boolean;
}

export interface Cluster {
  /** The origin of this broker's audit log. */
  readonly origin: string;
  /** The version of the last record that this broker acted on. The replica has it, unless it was rolled back. */
  readonly version: number;
  /** Time since this broker was last known to have the whole journal. At most 500 when healthy; may be infinite. */
  viewAgeMs(): number;
  /** Why shared state cannot be written now. Undefined if it can. */
  readonly obstacle: Obstacle | undefined;
  /** The message of `obstacle`, for operators. */
  readonly writeBlockedReason: string | undefined;
  /** Set from a failed call until writes succeed again, and while calls are slow. Unlike `obstacle`, it refuses nothing. */
  readonly databaseTrouble: DatabaseTrouble | undefined;
  /** The longest silence of a peer that recent failed or slow calls would explain. 0 if there were none. */
  readonly excusedSilenceMs: number;
  /** True if the database has lately had no connection left, so that a peer may be locked out. */
  readonly isDatabaseFull: boolean;
  /** Why the replica counts as stale whatever `cluster.grace` is: this broker rejects the database's records. */
  readonly divergence?: string | undefined;
  /** True until this run has compared its audit log with its earlier heartbeats, which would show a reverted disk. */
  readonly isUncompared: boolean;
  /** The refusal of work that waits for an absent member. Undefined if no member is absent. */
  readonly hold: Failure | undefined;
  /** Returns the members that a majority went on without after a failover, including those that have returned. */
  absences(): readonly Absence[];
  /** Undefined until the database has been reached. */
  readonly durability: Durability | undefined;
  /** Why a failover may lose recorded uses, and the remedy. Undefined unless `durability` is `asynchronous`. */
  readonly lossRisk: Trouble | undefined;
  /** Why this broker's snapshots or its pruning of the journal fail, and the remedy. Undefined if they do not. */
  readonly compactionFailure: Trouble | undefined;
  /**
   * True on the leader, which runs scheduled work: the first listed broker that is live and can write to the database.
   * This is not a lock. There can briefly be no leader or two, so the leader's work must use conditional writes.
   */
  readonly isLeader: boolean;
  /** While this is set, the next eligible broker leads instead of this one. */
  declineLeadership(declines: boolean): void;
  /** True once the journal has the members, after which `cluster.members` is ignored. */
  readonly hasRecordedMembers: boolean;
  /** The latest since this broker started, unless its author has been removed. */
  readonly rejectedChange: RejectedChange | undefined;
  /** Returns the other members. */
  peers(): readonly Peer[];
  formerMembers(): readonly FormerMember[];
  /** By origin, when a removed member last wrote to the database, in Unix milliseconds. It had no effect. */
  readonly removedWriters: ReadonlyMap<string, number>;
  /**
   * Subscribes to changes of the tables of `Rows`. `listener` is called once initially, with an empty list. After that
   * it gets each call whose outcome no local caller received: other brokers' calls, and this broker's calls whose
   * response was lost. A listed call may have been refused by its method.
   *
   * An empty list means that anything may have changed, and the listener must reload its tables. This also happens when
   * it falls far behind. A listener that waits for I/O runs concurrently with other listeners, but never with itself.
   *
   * The replica counts as fresh, and the change as confirmed, only once the listener resolves. It should therefore
   * apply the change and start slow work in the background. If it rejects, it is called again. It may use ports, but
   * must not await `catchUp` or `confirmed`.
   */
  follow<T extends object>(
    Rows: RowsClass<T>,
    listener: (calls: readonly CallOf<T>[]) => void | Promise<void>,
  ): Disposable;
  /** Returns this broker's restrictions that apply locally but are pending replication, even across a restart. */
  unsent<T extends object>(Rows: RowsClass<T>): readonly CallOf<T>[];
  /** The number of restrictions pending replication, across all ports. */
  readonly unsentCount: number;
  /** Resolves once this broker has applied everything that is in the journal now. @throws Failure STATE_UNAVAILABLE */
  catchUp(): Promise<void>;
  /** Waits up to `withinMs` (default 1.5 s) for every live peer to apply this broker's changes. Never rejects. */
  confirmed(
    withinMs?: number,
  ): Promise<{ readonly confirmed: readonly Peer[]; readonly unconfirmed: readonly Peer[] }>;
  /** Adds a small JSON value to each heartbeat. */
  report(name: string, value: () => unknown): Disposable;
  /** Sends a heartbeat immediately, and notifies the peers. */
  announce(): void;
  /** Calls `listener` after each poll, even a failed one: twice a second, and whenever a peer announces. */
  watch(listener: () => void): Disposable;
}

/** Operator actions for when the database and the brokers have diverged. */
export interface ClusterRepair {
  /** Returns the members that have not reported their records since a failover or a suspected database rollback. */
  awaited(): readonly string[];
  /** True if a member is awaited or a rollback is suspected, so that `goOnWithout` has something to end. */
  readonly awaitsRecords: boolean;
  /**
   * Stops waiting for `origins`, whose unshared records are lost. The same record applies `alongside`, before any
   * broker consumes limits again. @throws Failure CONFLICT if no rollback is suspected or others are awaited too;
   * STATE_UNAVAILABLE
   * @param windows the rate limits that lost records may have used, which stay full for up to one period
   */
  goOnWithout(
    origins: readonly string[],
    alongside: readonly Call[],
    windows?: readonly UsedWindow[],
  ): Promise<void>;
  /**
   * Replaces the database's journal with this broker's replica. The peers then append any later records.
   * @throws Failure CONFLICT if the database belongs to another cluster; STATE_UNAVAILABLE
   */
  rewriteJournal(): Promise<void>;
}

/** How a state enters a cluster. It `returns` to an origin of this cluster, or `reuses` one of an earlier cluster. */
export type Arrival = 'founds' | 'joins' | 'returns' | 'reuses';

/** A broker that reports `true` under this name cannot create keys, so it leads only if no other broker can. */
export const LEADS_LAST_REPORT = 'leads-last';

/** `COMPACTION_TROUBLE_REPORT` as one text. Release 0.9.0 ignores that report without this one. */
export const COMPACTION_REPORT = 'compactionFailure';
/** A broker reports its `Cluster.compactionFailure` under this name. */
export const COMPACTION_TROUBLE_REPORT = 'compactionTrouble';

const TROUBLE = z.object({ problem: z.string(), remedy: z.string() });

/** Returns the `Cluster.compactionFailure` of each live peer that has one. */
export function compactionFailuresOf(peers: readonly Peer[]): readonly Trouble[] {
  return peers.filter(({ isLive }) => isLive).flatMap((peer) => compactionFailureOf(peer) ?? []);
}

function compactionFailureOf({ reports }: Peer): Trouble | undefined {
  return TROUBLE.safeParse(reports[COMPACTION_TROUBLE_REPORT]).data;
}
