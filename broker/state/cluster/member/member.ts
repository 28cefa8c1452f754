/** Implements `Cluster` for one broker, and routes its port calls through the journal. */

import type { KeyObject } from 'node:crypto';
import { Failure } from '../../../common/errors/failure.ts';
import type { Log } from '../../../common/telemetry/log.ts';
import { requireCapability } from '../../capabilities/members.ts';
import type { ReplicatedCalls, RowsClass, StateStore } from '../../sqlite/database.ts';
import { FIRST_USE_TABLES } from '../../sqlite/first-use-tables.ts';
import { type Absence, AbsenceRows, holdFailure, type UsedWindow } from '../../tables/absence-rows.ts';
import { FormatRows } from '../../tables/format-rows.ts';
import type { LastHeartbeat } from '../../tables/member-rows.ts';
import { type Call, type CallOf, callOf, decodeCall, encodeCall } from '../call.ts';
import type {
  Cluster,
  ClusterRepair,
  DatabaseTrouble,
  Exclusion,
  FormerMember,
  Peer,
  RejectedChange,
} from '../cluster.ts';
import { heldCallFailure } from '../holds.ts';
import { type Durability, type Journal, JournalError } from '../journal.ts';
import type { OwnLog } from '../log-marks.ts';
import { type Obstacle, obstacleOf } from '../obstacle.ts';
import { blockedRepair, syncing, unavailable } from '../obstacle-failures.ts';
import { nameOfPort, SHARED_PORTS, stepOf } from '../ports.ts';
import { Replica } from '../replica.ts';
import type { Trouble } from '../trouble.ts';
import { recordedExclusion } from './exclusion.ts';
import { foundOrJoin, type JoinOptions, lossDeclaration } from './joining.ts';
import { LogComparison } from './log-comparison.ts';
import { AWAITED_REPORT } from './missing-snapshot.ts';
import type { GapReview, MembershipReview } from './record-applier.ts';
import { Roster } from './roster.ts';
import type { SnapshotParts } from './snapshots.ts';
import { type Members, Statements } from './statements.ts';
import { SyncLoop } from './sync-loop.ts';

export interface MemberOptions
  extends Omit<JoinOptions, 'replica' | 'roster' | 'statements' | 'logComparison'> {
  /** Without it, the heartbeats report no audit log. */
  readonly ownLog?: OwnLog;
  readonly store: StateStore;
  /** The member closes it, even if `open` fails. */
  readonly journal: Journal;
  readonly origin: string;
  /** An Ed25519 key. `members` lists its public key under `origin`. */
  readonly privateKey: KeyObject;
  /** The list in lastmile.yaml, which applies until the journal records the members. */
  readonly members: () => Members;
  readonly reviewMembershipChange: MembershipReview;
  readonly reviewGapAcceptance: GapReview;
  /** How long after a failover a majority waits for the other members. */
  readonly absentAfterMs?: number;
  /** Returns true if writes are allowed even though a database failover could lose them. */
  readonly acceptsLoss: () => boolean;
  /** A temporary file for snapshots, in a directory that other users cannot read. */
  readonly scratchFile: string;
  /** The highest journal version recorded in this broker's audit log. */
  readonly seenVersion?: number;
  /** The number of records between snapshots. */
  readonly snapshotEvery?: number;
  readonly pollIntervalMs?: number;
  /** Called before this broker queues the switch-over, which cannot be undone. It throws to refuse the start. */
  readonly onSwitchOver?: () => Promise<void>;
  readonly log: Log;
}

const CONFIRM_MS = 1500;

/** It must precede every other write of this broker, because a record that needs a missing table would stop every member. */
const SWITCH_OVER = callOf(FormatRows, 'switchOver');

/** Uses the outbox, which is sent before any later call and outlasts an outage of the database. */
async function queueSwitchOver(replica: Replica, { onSwitchOver, log }: MemberOptions): Promise<void> {
  const call = encodeCall(SWITCH_OVER);
  if (replica.store.isSwitchedOver || replica.unsent().includes(call)) return;
  await onSwitchOver?.();
  replica.keepUnsent(call);
  log('info', 'switching the cluster over to the current journal format');
}

export class Member implements Cluster, ClusterRepair, ReplicatedCalls {
  readonly origin: string;
  readonly #journal: Journal;
  readonly #replica: Replica;
  readonly #roster: Roster;
  readonly #syncLoop: SyncLoop;

  private constructor({ statements, journal, replica, roster }: SnapshotParts, syncLoop: SyncLoop) {
    this.origin = statements.origin;
    this.#roster = roster;
    this.#journal = journal;
    this.#replica = replica;
    this.#syncLoop = syncLoop;
    this.report(AWAITED_REPORT, () => (syncLoop.replicator.asks === undefined ? undefined : this.awaited()));
  }

  /** Founds or joins the cluster if needed, and catches up. The ports of `store` then replicate. @throws StateError */
  static async open(options: MemberOptions): Promise<Member> {
    const {
      store,
      journal,
      ownLog,
      seenVersion = 0,
      snapshotEvery = 10_000,
      pollIntervalMs = 500,
      absentAfterMs = 10_000,
    } = options;
    await using opening = new AsyncDisposableStack();
    opening.defer(() => journal.close());
    const replica = new Replica(store);
    const roster = new Roster(replica, options.members);
    const removal = roster.removed(options.origin) && recordedExclusion(roster, options.origin);
    if (removal !== undefined) throw removal;
    const statements = new Statements(options.origin, options.privateKey, () => roster.members());
    const logComparison = ownLog && new LogComparison(options.origin, ownLog, options.log);
    const parts = {
      ...options,
      logComparison,
      replica,
      roster,
      statements,
      snapshotEvery,
      pollIntervalMs,
      absentAfterMs,
    };
    const known = replica.remembered();
    const isNew = known === undefined;
    const acceptedBeat = (await ownLog?.acceptedBeat()) ?? 0;
    const hasLostState = isNew || known.beat < acceptedBeat;
    const declareLoss = lossDeclaration(replica, options.origin, seenVersion, hasLostState);
    declareLoss();
    const remembered = await foundOrJoin(parts);
    await queueSwitchOver(replica, options);
    declareLoss();
    const syncLoop = new SyncLoop({
      ...parts,
      remembered: hasLostState ? { ...remembered, freshAt: 0 } : remembered,
      declareLoss,
      seenVersion: seenVersion > replica.abandonedVersion ? seenVersion : 0,
    });
    syncLoop.heartbeatSender.continueAfter(acceptedBeat);
    // A new state has just come from the database, not from a disk that may have been reverted.
    syncLoop.isUncompared = !isNew;
    await syncLoop.start();
    if (syncLoop.exclusion !== undefined) {
      await syncLoop.close();
      throw syncLoop.exclusion.refusal;
    }
    // If the first poll started a snapshot, wait for it: the next broker needs it to join.
    if (isNew) await syncLoop.compactor.settled();
    await syncLoop.followers.notify();
    opening.move();
    const member = new Member(parts, syncLoop);
    store.sharing = member;
    return member;
  }

  async call(Rows: RowsClass, method: string, parameters: readonly unknown[]): Promise<unknown> {
    const call = { port: nameOfPort(Rows), method, parameters };
    const step = stepOf(call.port, method);
    if (step === undefined) throw new Error(`${call.port}.${method} is not among the shared steps`);
    if (step === 'fresh') await this.#read();
    if (step === 'fresh' || step === 'local') return this.#replica.run(call);
    this.#requireTableSupport(call);
    const syncLoop = this.#syncLoop;
    // Encode only once, because a parameter may be an iterator.
    const text = encodeCall(call);
    if (step === 'restrict') syncLoop.sender.keep(text);
    const obstacle = step === 'restrict' ? syncLoop.cutOff : syncLoop.obstacle;
    if (obstacle !== undefined) throw unavailable(obstacle);
    const held = step === 'restrict' ? undefined : heldCallFailure(this.#replica.store, call);
    if (held !== undefined) throw held;
    const outcome = syncLoop.sender.add(text, step);
    syncLoop.wake();
    return outcome;
  }

  /** An older member would stop at the record that creates a table. Once the table exists, no such member can follow. */
  #requireTableSupport({ port, parameters }: Call): void {
    const table = SHARED_PORTS[port]?.firstUseTable;
    if (table === undefined) return;
    if (SHARED_PORTS[port]?.createsTable?.(parameters) === false) return;
    if (this.#replica.store.hasTable(table)) return;
    const { capability } = FIRST_USE_TABLES[table];
    if (capability !== undefined) requireCapability(this, capability);
  }

  #read(): Promise<void> {
    const syncLoop = this.#syncLoop;
    return syncLoop.afterPoll(() => {
      if (syncLoop.cutOff !== undefined) throw unavailable(syncLoop.cutOff);
      if (!syncLoop.sender.isSettled) {
        throw unavailable(syncing('the outcome of an earlier commit is not known yet'));
      }
    });
  }

  get version(): number {
    return this.#syncLoop.replicator.seenVersion;
  }

  viewAgeMs(): number {
    return performance.now() - this.#syncLoop.freshAt;
  }

  get obstacle(): Obstacle | undefined {
    return this.#syncLoop.obstacle;
  }

  get writeBlockedReason(): string | undefined {
    return this.#syncLoop.writeBlockedReason;
  }

  get databaseTrouble(): DatabaseTrouble | undefined {
    const { health } = this.#syncLoop;
    return health.trouble ?? health.explainAge(this.viewAgeMs());
  }

  get excusedSilenceMs(): number {
    return this.#syncLoop.health.excusedSilenceMs;
  }

  get isDatabaseFull(): boolean {
    return this.#syncLoop.health.isFull;
  }

  get divergence(): string | undefined {
    return Number.isFinite(this.#syncLoop.freshAt) ? undefined : this.#syncLoop.replicator.fault?.message;
  }

  get isUncompared(): boolean {
    return this.#syncLoop.isUncompared;
  }

  get hold(): Failure | undefined {
    const absences = new AbsenceRows(this.#replica.store).unresolved();
    return absences.length === 0 ? undefined : holdFailure(absences);
  }

  absences(): readonly Absence[] {
    return new AbsenceRows(this.#replica.store).all();
  }

  get durability(): Durability | undefined {
    return this.#syncLoop.durability;
  }

  get lossRisk(): Trouble | undefined {
    return this.#syncLoop.lossRisk;
  }

  get compactionFailure(): Trouble | undefined {
    return this.#syncLoop.compactionFailure;
  }

  get isLeader(): boolean {
    return this.#syncLoop.isLeader;
  }

  declineLeadership(declines: boolean): void {
    this.#syncLoop.declinesLeadership = declines;
  }

  peers(): readonly Peer[] {
    return this.#syncLoop.peers.list();
  }

  formerMembers(): readonly FormerMember[] {
    return this.#roster.former();
  }

  /** The cluster's name and a random id. Every signed message has it. */
  get id(): string {
    return this.#syncLoop.replicator.cluster;
  }

  get hasRecordedMembers(): boolean {
    return this.#roster.isRecorded;
  }

  get rejectedChange(): RejectedChange | undefined {
    return this.#roster.rejectedChange;
  }

  lastHeartbeatOf(origin: string): LastHeartbeat | undefined {
    const heartbeat = this.#syncLoop.peers.heartbeatOf(origin);
    return (
      heartbeat && { time: heartbeat.time, hasStopped: heartbeat.hasStopped, log: heartbeat.reports['log'] }
    );
  }

  get removedWriters(): ReadonlyMap<string, number> {
    return this.#syncLoop.removedSenders.lastWrites;
  }

  /** Resolves when this broker must stop. From then on it writes nothing, and its replica counts as stale. */
  get excluded(): Promise<Exclusion> {
    return this.#syncLoop.excluded.promise;
  }

  follow<T extends object>(
    Rows: RowsClass<T>,
    listener: (calls: readonly CallOf<T>[]) => void | Promise<void>,
  ): Disposable {
    const { followers } = this.#syncLoop;
    const following = followers.add(nameOfPort(Rows), (calls) => listener(calls as readonly CallOf<T>[]));
    void followers.notify();
    return following;
  }

  unsent<T extends object>(Rows: RowsClass<T>): readonly CallOf<T>[] {
    const name = nameOfPort(Rows);
    return this.#replica
      .unsent()
      .map(decodeCall)
      .filter(({ port }) => port === name) as CallOf<T>[];
  }

  get unsentCount(): number {
    return this.#replica.unsent().length - this.unsent(FormatRows).length;
  }

  async catchUp(): Promise<void> {
    await this.#read();
    if (!(await this.#syncLoop.followers.notify())) {
      throw unavailable(syncing('a change made at another broker has not been applied here'));
    }
  }

  async confirmed(withinMs = CONFIRM_MS): ReturnType<Cluster['confirmed']> {
    const syncLoop = this.#syncLoop;
    // Wait for the restrictions that are pending now, which may be in flight. Later ones belong to other callers.
    const pending = new Set(this.#replica.unsent());
    let version: number | undefined;
    const hasConfirmed = (peer: Peer): boolean =>
      version !== undefined && peer.version >= version && syncLoop.replicator.sharesHistory(peer.origin);
    const { promise, resolve } = Promise.withResolvers<void>();
    const check = (): void => {
      if (version === undefined && !this.#replica.unsent().some((call) => pending.has(call)))
        version = syncLoop.replicator.version;
      if (syncLoop.cutOff !== undefined || this.peers().every((peer) => hasConfirmed(peer) || !peer.isLive))
        resolve();
      else if (version !== undefined) syncLoop.requestConfirmation(version);
    };
    using waiting = new DisposableStack();
    waiting.adopt(setTimeout(resolve, withinMs), clearTimeout);
    waiting.use(this.watch(check));
    check();
    await promise;
    const peers = this.peers();
    return {
      confirmed: peers.filter(hasConfirmed),
      unconfirmed: peers.filter((peer) => !hasConfirmed(peer)),
    };
  }

  report(name: string, value: () => unknown): Disposable {
    const { reports } = this.#syncLoop.heartbeatSender;
    reports.set(name, value);
    return { [Symbol.dispose]: () => void reports.delete(name) };
  }

  announce(): void {
    this.#syncLoop.announce();
  }

  watch(listener: () => void): Disposable {
    const { watchers } = this.#syncLoop;
    watchers.add(listener);
    return { [Symbol.dispose]: () => void watchers.delete(listener) };
  }

  awaited(): readonly string[] {
    const { replicator } = this.#syncLoop;
    const absent = new AbsenceRows(this.#replica.store).unresolved().map(({ origin }) => origin);
    return [...new Set([...replicator.awaited(), ...replicator.ahead(), ...absent])];
  }

  get awaitsRecords(): boolean {
    return this.#syncLoop.replicator.doubt !== undefined || this.awaited().length > 0;
  }

  goOnWithout(
    origins: readonly string[],
    alongside: readonly Call[],
    windows: readonly UsedWindow[] = [],
  ): Promise<void> {
    const syncLoop = this.#syncLoop;
    return this.#operate(() => {
      if (!this.awaitsRecords) {
        const { fault } = syncLoop.replicator;
        if (fault !== undefined) throw blockedRepair(fault);
        throw new Failure('CONFLICT', 'no database rollback is suspected, and no broker is awaited', {
          because: 'nothing-to-do',
        });
      }
      const others = this.awaited().filter((origin) => !origins.includes(origin));
      if (others.length > 0) {
        throw new Failure('CONFLICT', `the cluster is also waiting for ${others.join(', ')}`, {
          because: 'member-absent',
        });
      }
      // The outbox waits until this repair has ended the recovery.
      const first = this.#replica.store.isSwitchedOver ? [] : [SWITCH_OVER];
      return this.#giveUpRecords(origins, [...first, ...alongside], windows);
    });
  }

  /** Only an absence keeps rate limits full, so this records the absences that no majority has recorded. */
  async #giveUpRecords(
    origins: readonly string[],
    alongside: readonly Call[],
    windows: readonly UsedWindow[],
  ): Promise<void> {
    const syncLoop = this.#syncLoop;
    const { epoch } = syncLoop.replicator;
    const isRecorded = (origin: string): boolean =>
      this.absences().some((one) => one.epoch === epoch && one.origin === origin);
    const unrecorded = syncLoop.replicator.mayHaveLostRecords().filter((origin) => !isRecorded(origin));
    const skip = callOf(AbsenceRows, 'skip', [...new Set([...origins, ...unrecorded])], windows);
    if (windows.length === 0 || unrecorded.length === 0) return syncLoop.goOn([...alongside, skip]);

    // One record begins and skips them, because a forked member could rejoin through an open absence.
    const start = { ...this.#replica.position, epoch, since: Date.now() };
    await syncLoop.sendRepair([...alongside, callOf(AbsenceRows, 'begin', unrecorded, start), skip]);
    if (!unrecorded.every(isRecorded)) {
      throw unavailable(syncing('the shared database has not confirmed the record'), 'unknown');
    }
    // Brokers take a record with `begin` for a majority's, which gives no records up. That needs a second one.
    return syncLoop.goOn([]);
  }

  rewriteJournal(): Promise<void> {
    const { replicator } = this.#syncLoop;
    return this.#operate(async ({ epoch, head }) => {
      if (replicator.fault?.cause === 'other-cluster') throw blockedRepair(replicator.fault);
      const { cluster } = replicator;
      await this.#journal.rewrite({ epoch, headVersion: head.version, cluster, base: this.#replica.base });
    });
  }

  /** Returns why this database is unfit. Being unreachable is no reason if the current one is unreachable too. */
  async checkReplacement(journal: Journal): Promise<string | undefined> {
    const syncLoop = this.#syncLoop;
    try {
      const { cluster } = await journal.poll(this.#replica.position.version);
      // The brokers fill an empty database from their replicas.
      if (cluster === undefined || cluster === syncLoop.replicator.cluster) return undefined;
      return `the database belongs to another cluster (${JSON.stringify(cluster.slice(0, 200))})`;
    } catch (error) {
      if (!(error instanceof JournalError)) throw error;
      return syncLoop.isConnected ? error.message : undefined;
    } finally {
      await journal.close();
    }
  }

  async #operate(task: Parameters<typeof SyncLoop.prototype.afterPoll<void>>[0]): Promise<void> {
    try {
      await this.#syncLoop.afterPoll(task);
    } catch (error) {
      if (!(error instanceof JournalError)) throw error;
      const obstacle = obstacleOf('database-unreachable', error.message);
      throw unavailable(obstacle, error.kind === 'unknown' ? 'unknown' : 'no');
    }
  }

  /** Call before closing the state. Replicated calls are refused afterwards. */
  async close(): Promise<void> {
    await this.#syncLoop.close();
    await this.#journal.close();
  }
}
