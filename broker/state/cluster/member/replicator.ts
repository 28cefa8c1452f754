/**
 * Synchronises the local replica with the journal. It applies the records that extend its history, and restores those
 * that the database has lost.
 *
 * A broker persists every record before acting on it, so every record that had an effect is in some replica. After a
 * failover or a restore, the longest replica is therefore authoritative, provided that no broker appends until all have
 * reported. This recovery period is called "doubt" in the code. It begins at any sign of a database rollback, and ends
 * when every peer has answered this broker's challenge. After a failover, a majority ends it by recording the others as
 * absent, and only what those could have spent keeps waiting. `VACUUM FULL` changes the epoch as a loaded dump does. It
 * counts as a failover if no broker that answers has found a record missing.
 */

import { randomUUID } from 'node:crypto';
import { AbsenceRows } from '../../tables/absence-rows.ts';
import { isCallOf } from '../call.ts';
import {
  isFailover,
  isTableMove,
  type Journal,
  JournalError,
  type JournalPoll,
  type Page,
} from '../journal.ts';
import { type Obstacle, obstacleOf } from '../obstacle.ts';
import type { ReplicaMetadata } from '../replica.ts';
import type { CleanStops } from './clean-stops.ts';
import type { Peers } from './peers.ts';
import { type Applied, type ApplierOptions, RecordApplier, tampered } from './record-applier.ts';
import type { Statement } from './statements.ts';

interface ViewOptions extends ApplierOptions {
  readonly remembered: ReplicaMetadata;
  readonly journal: Pick<Journal, 'poll' | 'append' | 'rewrite'>;
  readonly peers: Peers;
  readonly cleanStops: CleanStops;
  /** The highest journal version recorded in this broker's audit log. */
  readonly seenVersion: number;
  readonly onApplied: (applied: Applied) => void;
}

const RESTORE_BATCH_SIZE = 200;
const SEE_RUNBOOK = 'see docs/runbooks/database-restored.md';

export class Replicator {
  readonly #options: ViewOptions;
  readonly #applier: RecordApplier;
  #remembered: ReplicaMetadata;
  #seenVersion: number;
  /** This broker's challenge to its peers. Set only during rollback recovery. */
  asks: string | undefined;
  answers: readonly string[] = [];
  /** The reason why this broker cannot follow the journal, if any. */
  fault: Obstacle | undefined;
  /** True if the database belongs to another cluster. */
  isOtherCluster = false;
  version: number;
  /** By origin, the last heartbeat number when an operator ended recovery. `ahead` ignores heartbeats up to it. */
  readonly #skippedUpTo = new Map<string, number>();

  constructor(options: ViewOptions) {
    this.#options = options;
    this.#applier = new RecordApplier(options, options.remembered.cluster);
    this.#remembered = options.remembered;
    this.#seenVersion = options.seenVersion;
    this.version = options.replica.position.version;
    if (options.remembered.isInDoubt) this.asks = randomUUID();
  }

  get cluster(): string {
    return this.#remembered.cluster;
  }

  get epoch(): string {
    return this.#remembered.epoch;
  }

  /** Durable on return. */
  remember(changes: Partial<ReplicaMetadata>): void {
    const remembered = { ...this.#remembered, ...changes };
    this.#options.replica.remember(remembered);
    this.#remembered = remembered;
  }

  /** True if both the state and the database were rolled back, and lack a version that the audit log refers to. */
  get isBehindLog(): boolean {
    return this.version < this.#seenVersion;
  }

  /** The version to write into each audit entry. The next start reads it from the last entry to detect a rollback. */
  get seenVersion(): number {
    return Math.max(this.version, this.#seenVersion);
  }

  /** Explains why the replica may be missing records. Undefined if no rollback is suspected. */
  get doubt(): Obstacle | undefined {
    if (this.isBehindLog) {
      return obstacleOf(
        'behind-log',
        `this broker's audit log refers to version ${this.#seenVersion} of the cluster state, but its replica and the database end earlier`,
        SEE_RUNBOOK,
      );
    }
    if (this.asks === undefined) return undefined;
    const behind = this.#peerBehindItsLog();
    if (behind !== undefined && this.awaited().length === 0) {
      const problem = `the audit log of ${behind} is ahead of the database and of every broker's replica`;
      return { ...obstacleOf('peer-behind-log', problem, SEE_RUNBOOK), origin: behind };
    }
    return obstacleOf(
      'awaits-members',
      `the database has failed over or was restored, and ${this.awaited().join(', ') || 'this broker'} has not reported its records yet`,
      SEE_RUNBOOK,
    );
  }

  /** True during a recovery that every member must take part in. */
  get suspectsRestore(): boolean {
    const { isInDoubt, isFailover, isVacuum } = this.#remembered;
    return isInDoubt && !isFailover && !isVacuum;
  }

  #mayGoOnWithoutSome(): boolean {
    if (this.#remembered.isFailover) return true;
    if (!this.#remembered.isVacuum) return false;
    // A peer may have restored missing records before this broker looked.
    return this.#options.peers.heartbeats
      .filter(({ origin }) => this.#hasAnswered(origin))
      .every(({ suspectsRestore }) => suspectsRestore === false);
  }

  /** Returns a peer whose audit log refers to records that it cannot restore. */
  #peerBehindItsLog(): string | undefined {
    return this.#options.peers.heartbeats.find(({ isBehindLog }) => isBehindLog === true)?.origin;
  }

  /** Returns the peers yet to answer. A broker that never took part has no records, and is not awaited. */
  awaited(): readonly string[] {
    const { peers, replica, cleanStops } = this.#options;
    if (this.asks === undefined) return [];
    const absent = new AbsenceRows(replica.store).unresolved().filter(({ epoch }) => epoch === this.epoch);
    return peers.origins.filter((origin) => {
      if (absent.some((one) => one.origin === origin)) return false;
      if (peers.heartbeatOf(origin) === undefined) return replica.numberOf(origin) > 0;
      if (cleanStops.isExcused(origin) && this.#mayGoOnWithoutSome()) return false;
      return !this.#hasAnswered(origin);
    });
  }

  #hasAnswered(origin: string): boolean {
    const heartbeat = this.#options.peers.heartbeatOf(origin);
    if (heartbeat === undefined || this.asks === undefined) return false;
    return heartbeat.answers.includes(this.asks) && this.#has(heartbeat.position);
  }

  /** Returns the awaited peers if a majority has answered after a failover, and none of them is about to. */
  absentees(): readonly string[] {
    const { peers } = this.#options;
    if (!this.#mayGoOnWithoutSome() || this.fault !== undefined) return [];
    if (this.isBehindLog || this.#peerBehindItsLog() !== undefined) return [];
    const awaited = this.awaited();
    if (awaited.some((origin) => peers.isLive(origin) && !peers.heartbeatOf(origin)?.hasParted)) return [];
    const answers = 1 + peers.origins.filter((origin) => this.#hasAnswered(origin)).length;
    return 2 * answers > 1 + peers.origins.length ? awaited : [];
  }

  /** Returns the last heartbeats of the peers that have stopped, and hold no record that this broker lacks. */
  stoppedPeers(): readonly Statement<'heartbeat'>[] {
    const { peers } = this.#options;
    if (this.asks !== undefined) return [];
    return peers.heartbeats
      .filter(({ hasStopped, hasParted, isBehindLog }) => hasStopped && !hasParted && isBehindLog !== true)
      .filter(({ position }) => this.#has(position));
  }

  #has(position: Statement<'heartbeat'>['position']): boolean {
    return this.#options.replica.contains(position);
  }

  /** Starts rollback recovery with a new challenge, because earlier answers may predate the latest rollback. */
  beginRollbackRecovery(why: string): void {
    if (this.asks === undefined) {
      this.#options.log('warn', 'the shared database may have lost records', { why });
    }
    this.asks = randomUUID();
    this.answers = [];
    if (!this.#remembered.isInDoubt) this.remember({ isInDoubt: true });
  }

  /** Joins the peers' rollback recovery. A new or reconnecting broker may have no evidence of its own. */
  joinRollbackRecovery({ epoch }: JournalPoll): void {
    const { peers } = this.#options;
    if (this.asks !== undefined) return;
    // A diverged broker keeps its challenge forever and answers none.
    const heartbeats = peers.heartbeats.filter(({ hasParted }) => !hasParted);
    const challenger = heartbeats.find(({ origin, asks }) => asks !== undefined && peers.isLive(origin));
    const isVouchedFor = heartbeats.some((one) => one.epoch === epoch && one.asks === undefined);
    if (challenger !== undefined) this.beginRollbackRecovery(`${challenger.origin} suspects a rollback`);
    else if (this.epoch === '' && peers.heartbeats.length > 0 && !isVouchedFor)
      this.beginRollbackRecovery('no other broker has used its timeline');
  }

  #endRecovery(): void {
    if (this.asks !== undefined) this.#options.log('info', 'the shared database is trusted again');
    this.remember({ isInDoubt: false, isFailover: false, isVacuum: false });
    this.#options.cleanStops.endRecovery();
    this.asks = undefined;
  }

  /**
   * Polls until the replica and the database agree or a fault is found, and returns the last result. `onPoll` gets each
   * result from this cluster's database before it is acted on. @throws JournalError
   */
  async poll(onPoll: (poll: JournalPoll) => Promise<void>): Promise<JournalPoll> {
    const { journal, replica, peers } = this.#options;
    // Detects a database that acknowledges restored records without storing them, which would loop forever.
    let previousHead = '';
    for (;;) {
      const poll = await journal.poll(replica.position.version);
      this.isOtherCluster = poll.cluster !== undefined && poll.cluster !== this.cluster;
      peers.hear(this.cluster, poll.heartbeats);
      // Read it first, because `onPoll` may begin a recovery for the same change of epoch.
      const followsRestore = this.suspectsRestore;
      if (!this.isOtherCluster) await onPoll(poll);
      if (
        previousHead === `${poll.epoch} ${poll.head.version}` &&
        (poll.cluster === undefined || poll.head.version < this.version)
      )
        throw new JournalError('away', 'the shared database does not accept the records that it is missing');
      previousHead = `${poll.epoch} ${poll.head.version}`;
      const before = replica.position.version;
      if (await this.#repairJournal(poll, followsRestore)) continue;
      if (this.fault === undefined) await this.take(poll);
      const { version } = replica.position;
      if (this.fault === undefined && version < poll.head.version) {
        if (version > before) continue;
        this.fault = tampered(`record ${version + 1} is missing`);
      }
      if (this.fault === undefined) this.#answerChallenges();
      else this.answers = [];
      return poll;
    }
  }

  /** Called when the replica and the database hold the same records. */
  #answerChallenges(): void {
    const { peers } = this.#options;
    this.answers = peers.heartbeats.flatMap(({ asks }) => asks ?? []);
    if (this.asks !== undefined && this.awaited().length === 0 && this.#peerBehindItsLog() === undefined) {
      this.#endRecovery();
    }
  }

  /**
   * Returns the peers that report records missing from the database, which has lost, withheld or forked them. A peer
   * that is absent or reports its own divergence is excluded, and blocks no other broker.
   */
  ahead(): readonly string[] {
    const { peers, replica } = this.#options;
    const absent = new AbsenceRows(replica.store).unresolved().map(({ origin }) => origin);
    return peers.heartbeats
      .filter(({ origin, hasParted }) => !hasParted && !absent.includes(origin))
      .filter(
        ({ origin, position }) =>
          position.version > this.version || (peers.isLive(origin) && !this.#has(position)),
      )
      .filter(({ origin, beat }) => beat > (this.#skippedUpTo.get(origin) ?? -1))
      .map(({ origin }) => origin);
  }

  /** Returns the members, including this one, that may have acted on records that the database lacks. */
  mayHaveLostRecords(): readonly string[] {
    const { peers, statements } = this.#options;
    const behindLog = peers.heartbeats.filter((one) => one.isBehindLog === true).map(({ origin }) => origin);
    if (this.isBehindLog) behindLog.push(statements.origin);
    return [...new Set([...this.awaited(), ...this.ahead(), ...behindLog])];
  }

  /** Returns true if the position in the peer's last heartbeat is part of this broker's history. */
  sharesHistory(origin: string): boolean {
    const position = this.#options.peers.heartbeatOf(origin)?.position;
    return position !== undefined && this.#has(position);
  }

  /** Restores missing records to the database, and sets `fault`. If it returns true, it wrote: poll again. */
  async #repairJournal(poll: JournalPoll, followsRestore: boolean): Promise<boolean> {
    const { journal, replica } = this.#options;
    const { position, base } = replica;
    this.fault = undefined;
    if (this.isOtherCluster) {
      this.fault = obstacleOf(
        'other-cluster',
        'the database belongs to another cluster',
        'correct cluster.database',
      );
      return false;
    }
    // The cluster is being founded, so nothing can have been lost.
    if (this.epoch === '' && poll.cluster === undefined && position.version === 0) {
      await journal.rewrite({ epoch: poll.epoch, headVersion: 0, cluster: this.cluster, base });
      return true;
    }
    if (poll.epoch !== this.epoch) this.#enterEpoch(poll.epoch, followsRestore);
    const { epoch, head } = poll;
    const isShort = poll.cluster === undefined || head.version < position.version;
    if (!isShort) {
      if (poll.rootAtFrom === position.root) return false;
      this.fault =
        poll.base > position.version
          ? obstacleOf(
              'pruned',
              'the database has pruned records that this broker lacks',
              'restart the broker to load the snapshot',
            )
          : this.#forked();
      return false;
    }
    const isTooOld = poll.cluster === undefined || head.version < base.version;
    if (!isTooOld && replica.rootAt(head.version) !== head.root) {
      this.fault = this.#forked();
      return false;
    }
    this.remember({ isVacuum: false });
    this.beginRollbackRecovery(
      `it ends at version ${head.version}, and this broker has seen ${position.version}`,
    );
    if (isTooOld) await journal.rewrite({ epoch, headVersion: head.version, cluster: this.cluster, base });
    else {
      const records = replica.recordsAfter(head.version, RESTORE_BATCH_SIZE);
      await journal.append({
        epoch,
        from: head,
        records,
        isAtHead: true,
        isUrgent: true,
        waitsForStandby: false,
      });
    }
    return true;
  }

  #enterEpoch(epoch: string, followsRestore: boolean): void {
    const { replica, cleanStops } = this.#options;
    const isFirst = this.epoch === '';
    // Until the switch-over has been applied, the replica has no table in which a majority could record absences.
    const hasFailedOver = !isFirst && replica.store.isSwitchedOver && isFailover(this.epoch, epoch);
    const isVacuum = !followsRestore && replica.store.isSwitchedOver && isTableMove(this.epoch, epoch);
    if (!isFirst) this.beginRollbackRecovery('it has another timeline, or was recreated');
    cleanStops.enterEpoch(hasFailedOver || isVacuum);
    // The brokers rewrite a promoted standby that lags past their oldest record, which begins another epoch.
    this.remember({ epoch, isVacuum, isFailover: hasFailedOver || this.#remembered.isFailover });
  }

  /** Returns true if a page requested from the replica's position extends its history. */
  continues(page: Page): boolean {
    return page.epoch === this.epoch && page.rootAtFrom === this.#options.replica.position.root;
  }

  /** Stops at the first invalid record and sets `fault`. @throws if the state cannot be written */
  async take({ records }: Page): Promise<void> {
    for (let rest = records; rest.length > 0 && this.fault === undefined;) {
      const { applied, fault } = await this.#applier.applyNext(rest);
      rest = rest.slice(applied.length);
      this.fault = fault;
      this.version += applied.length;
      for (const one of applied) this.#options.onApplied(one);
      for (const one of applied) if (one.goesOn === this.epoch) this.#goOn(one);
    }
  }

  /** Only an operator gives records up. A majority keeps waiting for them, in the table of absences. */
  #goOn({ calls }: Applied): void {
    if (!calls.some((call) => isCallOf(call, AbsenceRows, 'begin'))) {
      for (const { origin, beat } of this.#options.peers.heartbeats) this.#skippedUpTo.set(origin, beat);
      this.#seenVersion = 0;
    }
    this.#endRecovery();
  }

  #forked(): Obstacle {
    return obstacleOf(
      'diverged',
      `the database's history has diverged from this broker, which is at version ${this.#options.replica.position.version}`,
      SEE_RUNBOOK,
    );
  }
}
