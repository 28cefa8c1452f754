/** Runs a broker's database loop, one call at a time: poll the journal, send records, send a heartbeat. */

import { setTimeout as sleep } from 'node:timers/promises';
import type { Log } from '../../../common/telemetry/log.ts';
import { AbsenceRows } from '../../tables/absence-rows.ts';
import { type Call, callOf, encodeCall } from '../call.ts';
import {
  COMPACTION_REPORT,
  COMPACTION_TROUBLE_REPORT,
  type Exclusion,
  LEADS_LAST_REPORT,
} from '../cluster.ts';
import { type Durability, JournalError, type JournalPoll, type Replication } from '../journal.ts';
import { type Obstacle, obstacleOf } from '../obstacle.ts';
import { blockedRepair, syncing, unavailable } from '../obstacle-failures.ts';
import { stepOf } from '../ports.ts';
import type { ReplicaMetadata } from '../replica.ts';
import { type Trouble, troubleText } from '../trouble.ts';
import { BINDING_MS, CleanStops } from './clean-stops.ts';
import { JournalCompactor } from './compaction.ts';
import { DatabaseHealth } from './database-health.ts';
import { exclusionOf } from './exclusion.ts';
import { Followers } from './followers.ts';
import { HeartbeatSender } from './heartbeat.ts';
import type { LogComparison } from './log-comparison.ts';
import { Peers } from './peers.ts';
import type { Applied, GapReview, MembershipReview } from './record-applier.ts';
import { RemovedSenders } from './removed-senders.ts';
import { Replicator } from './replicator.ts';
import { type Outgoing, Sender } from './sender.ts';
import { PUBLISHING_REPORT, type SnapshotParts } from './snapshots.ts';

interface ExchangeOptions extends SnapshotParts {
  readonly remembered: ReplicaMetadata;
  readonly logComparison: LogComparison | undefined;
  readonly seenVersion: number;
  readonly acceptsLoss: () => boolean;
  readonly snapshotEvery: number;
  readonly pollIntervalMs: number;
  readonly absentAfterMs: number;
  /** See `lossDeclaration`. */
  readonly declareLoss: () => boolean;
  readonly reviewMembershipChange: MembershipReview;
  readonly reviewGapAcceptance: GapReview;
  readonly log: Log;
}

const BEAT_MS = 1000;
/** How long an unacknowledged commit is retried and checked for. */
const SETTLE_MS = 3000;
const RETRY_MS = 100;
/** The interval at which the replica's freshness and the last heartbeat number are persisted. */
const PERSIST_MS = 10_000;
const DUPLICATE_BROKER_MS = 5000;
/** How long a start waits for live peers to confirm it. They need milliseconds, and a dead one is live for 5 s. */
const START_MS = 10_000;
const START_POLL_MS = 20;

const now = (): number => performance.now();

function lossRiskOf({
  durability,
  unpromotableQuorum,
  asynchronousStandbys,
}: Replication): Trouble | undefined {
  if (durability !== 'asynchronous') return undefined;
  if (unpromotableQuorum !== undefined) return unpromotableQuorum.risk;
  const which = asynchronousStandbys === undefined ? '' : `: ${asynchronousStandbys}`;
  return {
    problem: `a failover may lose recorded uses: the shared database has only asynchronous standbys${which}`,
    remedy:
      'make one synchronous, or list it in cluster.database.never_promoted if it is never promoted; list its slot too, because a disconnected receiver has no other name',
  };
}

/** True if commits need a standby's confirmation, but the standby is not there to give it. */
function lacksStandby({ durability, unpromotableQuorum }: Replication): boolean {
  return durability === 'standby-away' || unpromotableQuorum?.hasStandby === false;
}

function obstacleOfError(error: unknown): Obstacle {
  if (error instanceof JournalError) return obstacleOf('database-unreachable', error.message);
  return obstacleOf(
    'replica-unwritable',
    `this broker's replica of the cluster state cannot be written: ${error}`,
  );
}

export class SyncLoop {
  readonly #options: ExchangeOptions;
  readonly health: DatabaseHealth;
  readonly peers: Peers;
  readonly replicator: Replicator;
  readonly sender: Sender;
  readonly followers: Followers;
  readonly heartbeatSender: HeartbeatSender;
  readonly compactor: JournalCompactor;
  readonly removedSenders: RemovedSenders;
  readonly excluded = Promise.withResolvers<Exclusion>();
  exclusion: Exclusion | undefined;
  /** See `Cluster.isUncompared`. */
  isUncompared = true;
  readonly #cleanStops: CleanStops;
  /** Why this run may not append yet. See `CleanStops`. */
  #unconfirmedStart: Obstacle | undefined = obstacleOf(
    'starting',
    'this broker has not announced its start yet',
  );
  /** When this run first saw the database's present epoch, on the monotonic clock. */
  #epochSince = now();
  readonly watchers = new Set<() => void>();
  #replication: Replication | undefined;
  declinesLeadership = false;
  /** On the monotonic clock, in milliseconds. */
  freshAt: number;
  /** The version that all listeners have applied. */
  #appliedVersion: number;
  #connectionProblem: Obstacle | undefined = obstacleOf(
    'database-unreachable',
    'the shared database has not been reached yet',
  );
  /** Set by `#updateInconsistency`: the reason why appends are blocked although the database responds. */
  #inconsistency: Obstacle | undefined;
  #duplicateUntil = 0;
  readonly #due = { poll: 0, beat: 0, remember: 0 };
  #isBeatUrgent = false;
  /** True if the last attempt to send records failed, which ended its cycle before the heartbeat. */
  #hasSendFailed = false;
  #hasBeatenSinceFailure = true;
  /** The failure in the operational log, until writes succeed again. */
  #loggedFailure: string | undefined;
  #owesConfirmation = false;
  /** The applied version that the last heartbeat reported. */
  #reportedVersion = 0;
  #awaits = 0;
  /** Tasks to run after the next poll. They reject if it fails. */
  #tasks: {
    readonly run: (poll: JournalPoll) => Promise<void>;
    readonly reject: (error: unknown) => void;
  }[] = [];
  #wake: (() => void) | undefined;
  #isClosed = false;
  #running: Promise<void> | undefined;

  constructor(options: ExchangeOptions) {
    const { replica, statements, remembered, log } = options;
    this.#options = options;
    this.health = new DatabaseHealth(options.journal, now);
    this.peers = new Peers(statements, now);
    this.sender = new Sender(replica, statements);
    this.followers = new Followers(log);
    this.heartbeatSender = new HeartbeatSender(statements, remembered.beat);
    this.#cleanStops = new CleanStops(this.peers, now);
    this.removedSenders = new RemovedSenders(options.roster, log);
    this.compactor = new JournalCompactor({
      ...options,
      peers: this.peers,
      removedSenders: this.removedSenders,
      now,
    });
    this.heartbeatSender.reports.set(PUBLISHING_REPORT, () => this.compactor.isPublishing || undefined);
    this.heartbeatSender.reports.set(
      COMPACTION_REPORT,
      () => this.compactionFailure && troubleText(this.compactionFailure),
    );
    this.heartbeatSender.reports.set(COMPACTION_TROUBLE_REPORT, () => this.compactionFailure);
    options.logComparison?.addReports(this.heartbeatSender.reports, this.peers);
    this.replicator = new Replicator({
      ...options,
      journal: this.health,
      peers: this.peers,
      cleanStops: this.#cleanStops,
      removedSenders: this.removedSenders,
      signedHere: (id, signature) => this.sender.signedHere(id, signature),
      onApplied: (applied) => this.#applied(applied),
    });
    this.#appliedVersion = replica.position.version;
    const ageMs = Date.now() - remembered.freshAt;
    // If the clock was set back, the replica's age is unknown.
    const isKnown = remembered.freshAt > 0 && ageMs >= 0 && !this.replicator.isBehindLog;
    this.freshAt = isKnown ? now() - ageMs : Number.NEGATIVE_INFINITY;
  }

  /** Resolves after the first cycle, even if it failed, and once the live peers have confirmed this start. */
  async start(): Promise<void> {
    this.#options.journal.listen(() => this.#pollSoon());
    this.#isBeatUrgent = true;
    await this.#cycle();
    for (const until = now() + START_MS; this.#awaitsLivePeers() && now() < until;) {
      this.#due.poll = 0;
      await this.#cycle();
      if (this.#awaitsLivePeers()) await sleep(START_POLL_MS);
    }
    this.#running = this.#run();
  }

  #awaitsLivePeers(): boolean {
    if (this.#unconfirmedStart === undefined || this.#connectionProblem !== undefined) return false;
    if (this.exclusion !== undefined || this.replicator.fault !== undefined) return false;
    const relying = this.#cleanStops.relyingOn(this.#options.statements.origin);
    return relying.length === 0 || relying.some((origin) => this.peers.isLive(origin));
  }

  /** The reason why nothing can be sent, not even a restriction. */
  get cutOff(): Obstacle | undefined {
    if (this.exclusion !== undefined) return obstacleOf('excluded', this.exclusion.refusal.message);
    return this.#connectionProblem ?? this.#inconsistency ?? this.#unconfirmedStart;
  }

  get isConnected(): boolean {
    return this.#connectionProblem === undefined;
  }

  get durability(): Durability | undefined {
    return this.#replication?.durability;
  }

  get lossRisk(): Trouble | undefined {
    return this.#replication && lossRiskOf(this.#replication);
  }

  /** Undefined while this broker is cut off, because it then tries no compaction. */
  get compactionFailure(): Trouble | undefined {
    return this.cutOff === undefined ? this.compactor.failure : undefined;
  }

  get writeBlockedReason(): string | undefined {
    return this.obstacle?.message;
  }

  get obstacle(): Obstacle | undefined {
    if (this.cutOff !== undefined) return this.cutOff;
    return this.#replication && this.#obstacleIn(this.#replication);
  }

  #obstacleIn(replication: Replication): Obstacle | undefined {
    if (replication.durability === 'standby-away') {
      return obstacleOf(
        'standby-away',
        'the shared database waits for a synchronous standby that is not connected',
      );
    }
    const risk = lossRiskOf(replication);
    if (risk === undefined || this.#options.acceptsLoss()) return undefined;
    const message = `${troubleText(risk)}; to accept the risk instead, list fail-over-may-lose-spends in cluster.accept`;
    return { cause: 'asynchronous-standby', ...risk, message };
  }

  /** Call it before applying the page that came with `replication`, because applying a record releases its callers. */
  #abandonUnconfirmed(replication: Replication): void {
    if (this.sender.outgoing?.waitsForStandby !== true) return;
    const obstacle = this.#obstacleIn(replication);
    if (obstacle === undefined) return;
    this.#replication = replication;
    this.sender.giveUp(obstacle);
  }

  get isLeader(): boolean {
    return this.#canWrite && this.#isFirst;
  }

  get #canWrite(): boolean {
    return this.writeBlockedReason === undefined && !this.#hasSendFailed;
  }

  get #isCandidate(): boolean {
    if (this.declinesLeadership) return false;
    if (this.heartbeatSender.reports.get(LEADS_LAST_REPORT)?.() !== true) return true;
    return !this.peers.hasPreferredLeader;
  }

  get #isFirst(): boolean {
    return this.#isCandidate && this.peers.isFirst;
  }

  wake(): void {
    this.#wake?.();
  }

  #pollSoon(): void {
    this.#due.poll = 0;
    this.wake();
  }

  announce(): void {
    this.#due.beat = 0;
    this.#isBeatUrgent = true;
    this.wake();
  }

  /** Asks the peers to confirm `version` at once. Otherwise they report `spend` steps in their next heartbeat. */
  requestConfirmation(version: number): void {
    if (version <= this.#awaits) return;
    this.#awaits = version;
    this.announce();
  }

  /** Runs `task` after the next poll to start, with no other call in progress. @throws Failure STATE_UNAVAILABLE */
  afterPoll<T>(task: (poll: JournalPoll) => T | Promise<T>): Promise<T> {
    if (this.#connectionProblem !== undefined) return Promise.reject(unavailable(this.#connectionProblem));
    const { promise, resolve, reject } = Promise.withResolvers<T>();
    this.#tasks.push({ run: async (poll) => resolve(await task(poll)), reject });
    this.#pollSoon();
    return promise;
  }

  async #run(): Promise<void> {
    while (!this.#isClosed) {
      await new Promise<void>((resolve) => {
        const waitMs = this.#waitMs();
        const timer = waitMs > 0 ? setTimeout(resolve, waitMs) : undefined;
        // Defer, so that calls from the same event loop turn share a record.
        this.#wake = () => {
          this.#wake = undefined;
          clearTimeout(timer);
          setImmediate(resolve);
        };
        if (timer === undefined) this.#wake();
      });
      this.#wake = undefined;
      if (!this.#isClosed) await this.#cycle();
    }
  }

  #waitMs(): number {
    if (this.cutOff === undefined && this.sender.hasWork) return 0;
    return (
      Math.min(this.#due.poll, this.#connectionProblem === undefined ? this.#due.beat : this.#due.poll) -
      now()
    );
  }

  /** Never rejects. */
  async #cycle(): Promise<void> {
    const tasks = this.#tasks;
    this.#tasks = [];
    const isPolling = this.#connectionProblem !== undefined || now() >= this.#due.poll;
    try {
      const poll = isPolling ? await this.#poll() : undefined;
      if (poll !== undefined) await this.#goOnAsMajority();
      await this.#sendOrExplain();
      for (let task = tasks.shift(); task !== undefined; task = tasks.shift())
        await task.run(poll!).catch(task.reject);
      if (now() >= this.#due.beat) await this.#beat(false);
      if (now() >= this.#due.remember) await this.#persist();
      if (this.#hasBeatenSinceFailure) this.#recovered();
    } catch (error) {
      if (error instanceof JournalError) this.health.failed(error);
      const obstacle = obstacleOfError(error);
      this.#failed(obstacle);
      for (const { reject } of tasks) reject(unavailable(obstacle));
    }
    if (isPolling) for (const watcher of this.watchers) queueMicrotask(watcher);
  }

  /**
   * While records fail, a heartbeat goes first, so that the peers learn why and do not take this broker for lost.
   * If that heartbeat fails too, the records go first in the next cycle, because a freeze must not wait for it.
   */
  async #sendOrExplain(): Promise<void> {
    try {
      if (this.#hasSendFailed && now() >= this.#due.beat) await this.#beat(false);
    } catch (error) {
      this.#hasSendFailed = false;
      throw error;
    }
    try {
      await this.#send();
      this.#hasSendFailed = false;
    } catch (error) {
      this.#hasSendFailed = true;
      throw error;
    }
  }

  #recovered(): void {
    this.health.recovered();
    if (this.#loggedFailure !== undefined) {
      this.#options.log('info', 'the shared database is available again');
    }
    this.#loggedFailure = undefined;
  }

  #failed(obstacle: Obstacle): void {
    const why = obstacle.message;
    const isNews =
      this.durability === undefined ? why !== this.#loggedFailure : this.#loggedFailure === undefined;
    if (isNews) this.#options.log('error', 'the shared database is unavailable', { why });
    this.#loggedFailure = why;
    this.#hasBeatenSinceFailure = false;
    this.#connectionProblem = obstacle;
    this.sender.refuseWaiting(obstacle);
    const { outgoing } = this.sender;
    if (outgoing !== undefined && (!outgoing.wasSent || now() - outgoing.since >= SETTLE_MS)) {
      this.sender.giveUp(obstacle);
    }
    this.#due.poll =
      now() + Math.min(this.#options.pollIntervalMs, outgoing === undefined ? 2.5 * RETRY_MS : RETRY_MS);
  }

  async #poll(): Promise<JournalPoll> {
    const { replicator } = this;
    const began = now();
    this.#due.poll = began + this.#options.pollIntervalMs;
    const recoveryState = (): string =>
      [replicator.isBehindLog, replicator.asks, ...replicator.answers].join();
    const stateBefore = recoveryState();
    const poll = await replicator.poll(async (seen) => {
      this.#abandonUnconfirmed(seen);
      await this.#compareLog(seen);
      const own = this.heartbeatSender.readBack(replicator.cluster, seen);
      if (own === 'lost') replicator.beginRollbackRecovery('it has lost a heartbeat that it acknowledged');
      if (this.#connectionProblem !== undefined) replicator.joinRollbackRecovery(seen);
      if (own === 'twin') this.#duplicateUntil = now() + DUPLICATE_BROKER_MS;
      if (seen.epoch !== replicator.epoch) this.#leaveEpoch();
    });
    this.#connectionProblem = undefined;
    this.#replication = poll;
    this.#updateInconsistency();
    this.removedSenders.hearHeartbeats(poll.heartbeats);
    if (this.#options.declareLoss()) this.sender.noteUnsent();
    this.#checkExclusion(poll);
    this.#endComparison();
    if (replicator.fault === undefined) this.#confirmStart();
    if (this.#inconsistency === undefined) this.#afterConsistentPoll();
    if (stateBefore !== recoveryState() || this.#cleanStops.owesWithdrawal) this.announce();
    this.#owesConfirmation ||= this.peers.heartbeats.some(
      ({ awaits = 0 }) => awaits > this.#reportedVersion && awaits <= replicator.version,
    );
    // This primary's standby may have been promoted, and the other brokers may have moved to it.
    const mayBeStalePrimary = lacksStandby(poll) && !this.peers.isMajority;
    const isFollowing = this.#inconsistency === undefined && this.exclusion === undefined;
    this.#notifyListeners(isFollowing && !mayBeStalePrimary ? began : undefined);
    if (this.#isLeftBehind()) this.freshAt = Number.NEGATIVE_INFINITY;
    if (isFollowing) this.compactor.after(poll, replicator.cluster, this.#isFirst);
    return poll;
  }

  /** Runs before a poll is acted on. An excluded broker sends no heartbeat, so the evidence stays in the database. */
  async #compareLog(poll: JournalPoll): Promise<void> {
    const { logComparison } = this.#options;
    if (logComparison === undefined || this.exclusion !== undefined) return;
    const { cluster } = this.replicator;
    await logComparison.compare(cluster, this.heartbeatSender.earlierHeartbeat(cluster, poll), this.peers);
    this.heartbeatSender.continueAfter(logComparison.lastBeat);
    if (logComparison.refusal === undefined) return;
    this.isUncompared = true;
    this.#exclude({ refusal: logComparison.refusal, rejoins: true });
  }

  #endComparison(): void {
    if (this.exclusion !== undefined || this.replicator.isOtherCluster) return;
    // After a database rollback, an awaited peer may be the only one that knows the newest heartbeat.
    this.isUncompared &&= this.replicator.awaited().length > 0;
  }

  /** A call from before a failover was not checked against the absences that the new epoch may record. */
  #leaveEpoch(): void {
    const why = syncing('the shared database has failed over or was restored');
    this.#epochSince = now();
    this.sender.refuseWaiting(why);
    this.sender.giveUp(why);
  }

  /** True if a peer goes on with records that this broker rejects, so that this broker misses its freezes. */
  #isLeftBehind(): boolean {
    const { replicator, peers } = this;
    if (replicator.fault === undefined) return false;
    return peers.heartbeats.some(
      ({ origin, isInTouch, position }) =>
        peers.isLive(origin) && isInTouch && position.version > replicator.version,
    );
  }

  #checkExclusion(poll: JournalPoll): void {
    if (this.exclusion !== undefined || this.replicator.isOtherCluster) return;
    const exclusion = exclusionOf({ ...this.#options, peers: this.peers }, poll, this.replicator.fault);
    if (exclusion !== undefined) this.#exclude(exclusion);
  }

  #exclude(exclusion: Exclusion): void {
    this.exclusion = exclusion;
    this.freshAt = Number.NEGATIVE_INFINITY;
    this.excluded.resolve(exclusion);
  }

  #afterConsistentPoll(): void {
    const { replica, statements } = this.#options;
    if (this.exclusion !== undefined) return;
    this.#cleanStops.follow();
    const open = new AbsenceRows(replica.store)
      .unresolved()
      .filter(({ origin, state }) => origin === statements.origin && state === 'open');
    // The outbox may hold resent calls or `markLost`, which must not be overtaken.
    if (open.length === 0 || replica.unsent().length > 0) return;
    // The replica equals the database, so this broker has no other record.
    const epochs = open.map(({ epoch }) => epoch);
    this.sender.keep(encodeCall(callOf(AbsenceRows, 'end', statements.origin, epochs)));
  }

  #confirmStart(): void {
    if (this.#unconfirmedStart === undefined) return;
    this.#unconfirmedStart = this.#startObstacle();
    if (this.#unconfirmedStart === undefined) this.announce();
  }

  #startObstacle(): Obstacle | undefined {
    const { statements } = this.#options;
    if (!this.heartbeatSender.hasBeaten) return this.#unconfirmedStart;
    const relying = this.#cleanStops.relyingOn(statements.origin);
    if (relying.length === 0) return undefined;
    const problem = `${relying.join(', ')} has not confirmed the start of this broker, which waits for about a minute at most`;
    const untilMs = this.#unconfirmedStart?.untilMs ?? Date.now() + BINDING_MS + START_MS;
    return { ...obstacleOf('starting', problem), untilMs };
  }

  /** Records the awaited members as absent, which ends the recovery. */
  async #goOnAsMajority(): Promise<void> {
    const { replica, absentAfterMs, log } = this.#options;
    if (this.exclusion !== undefined || now() - this.#epochSince < absentAfterMs) return;
    const origins = this.replicator.absentees();
    if (origins.length === 0) return;
    log('warn', 'a majority goes on without absent members', { origins: origins.join(' ') });
    const absence = { ...replica.position, epoch: this.replicator.epoch, since: Date.now() };
    await this.#endRecovery([callOf(AbsenceRows, 'begin', origins, absence)]);
    this.#due.poll = 0;
  }

  #updateInconsistency(): void {
    const inconsistency = this.#findInconsistency();
    const why = inconsistency?.message;
    if (why !== undefined && why !== this.#inconsistency?.message && this.replicator.asks === undefined) {
      this.#options.log('error', 'the shared database is inconsistent and is not used', { why });
    }
    this.#inconsistency = inconsistency;
  }

  #findInconsistency(): Obstacle | undefined {
    const { replicator } = this;
    const known = replicator.fault ?? replicator.doubt;
    if (known !== undefined) return known;
    const [ahead] = replicator.ahead();
    if (ahead !== undefined) {
      return obstacleOf(
        'awaits-members',
        `${ahead} has seen records that are missing from the shared database`,
      );
    }
    if (now() >= this.#duplicateUntil) return undefined;
    return obstacleOf('duplicate-broker', `another broker runs as ${this.#options.statements.origin}`);
  }

  /** Delivers applied calls to the listeners. `freshAt` is when the replica was last known to match the journal. */
  #notifyListeners(freshAt: number | undefined): void {
    const { version } = this.#options.replica.position;
    const confirms = this.#owesConfirmation;
    this.#owesConfirmation = false;
    void this.followers.notify().then((isApplied) => {
      if (!isApplied) return;
      this.#appliedVersion = version;
      if (freshAt !== undefined && this.exclusion === undefined) {
        this.freshAt = Math.max(this.freshAt, freshAt);
      }
      if (confirms) this.announce();
    });
  }

  #applied(applied: Applied): void {
    for (const call of this.sender.applied(applied)) {
      this.followers.note(call);
      this.#owesConfirmation ||= stepOf(call.port, call.method) !== 'spend';
    }
  }

  async #send(): Promise<void> {
    const { sender, cutOff, obstacle } = this;
    if (cutOff !== undefined) {
      sender.refuseWaiting(cutOff);
      sender.giveUp(cutOff);
      return;
    }
    if (obstacle !== undefined) {
      sender.refuseWaiting(obstacle, (step) => step !== 'restrict');
    }
    if (sender.hasWork) await this.#append(sender.next(this.replicator.cluster, now()));
  }

  async #append(outgoing: Outgoing): Promise<void> {
    const { replica } = this.#options;
    const { replicator } = this;
    const { signed, isUrgent, waitsForStandby, wasSent } = outgoing;
    outgoing.wasSent = true;
    const appending = { epoch: replicator.epoch, from: replica.position, records: [signed], isAtHead: false };
    const page = await this.health
      .append({ ...appending, isUrgent, waitsForStandby })
      .catch((error: unknown) => {
        if (error instanceof JournalError && error.kind !== 'unknown') outgoing.wasSent = wasSent;
        throw error;
      });
    if (page.replication !== undefined) this.#abandonUnconfirmed(page.replication);
    if (replicator.continues(page)) await replicator.take(page);
    // Stop at once if the page had this broker's removal.
    if (this.#options.roster.removed(this.#options.statements.origin) !== undefined) this.#due.poll = 0;
    this.#notifyListeners(undefined);
    if (this.sender.outgoing !== outgoing) return;
    // The record is beyond this page, or the journal has changed. The next poll will show which.
    this.#due.poll = 0;
    if (now() - outgoing.since >= SETTLE_MS)
      throw new JournalError('unknown', 'a record that was sent is missing from the shared database');
  }

  /** Ends rollback recovery without the awaited brokers. Call it within `afterPoll`. @throws Failure */
  async goOn(alongside: readonly Call[]): Promise<void> {
    const { replicator } = this;
    await this.sendRepair(alongside);
    if (replicator.doubt !== undefined) throw unavailable(replicator.doubt, 'unknown');
  }

  /** Like `goOn`, but the caller must check that the record took effect. @throws Failure */
  async sendRepair(calls: readonly Call[]): Promise<void> {
    if (this.exclusion !== undefined) {
      throw blockedRepair(obstacleOf('excluded', this.exclusion.refusal.message));
    }
    if (this.replicator.fault !== undefined) throw blockedRepair(this.replicator.fault);
    await this.#endRecovery(calls);
  }

  async #endRecovery(calls: readonly Call[]): Promise<void> {
    const { replicator, sender } = this;
    const why = syncing('the rollback recovery is ending');
    sender.giveUp(why);
    try {
      await this.#append(sender.recoveryEndRecord(replicator.cluster, now(), replicator.epoch, calls));
    } finally {
      sender.giveUp(why);
    }
    this.#updateInconsistency();
    this.announce();
  }

  async #beat(hasStopped: boolean): Promise<void> {
    const { replicator } = this;
    const { replica, statements } = this.#options;
    const isUrgent = this.#isBeatUrgent;
    this.#isBeatUrgent = false;
    this.#due.beat = now() + BEAT_MS;
    this.#reportedVersion = this.#appliedVersion;
    // If this heartbeat fails, `#failed` takes that back.
    this.#hasBeatenSinceFailure = true;
    // Never write to another cluster's database.
    if (replicator.isOtherCluster || this.exclusion !== undefined) return;
    const open = new AbsenceRows(replica.store).unresolved().filter(({ state }) => state === 'open');
    const pulse = {
      cluster: replicator.cluster,
      position: replica.position,
      inForce: this.#appliedVersion,
      awaits: this.#awaits,
      isInTouch: this.#canWrite && this.#isCandidate,
      hasStopped,
      hasParted: replicator.fault !== undefined,
      epoch: replicator.epoch,
      isBehindLog: replicator.isBehindLog,
      asks: replicator.asks,
      suspectsRestore: replicator.suspectsRestore,
      answers: [...replicator.answers],
      members: [...statements.members().keys()],
      absent: open.map(({ origin, version, root }) => ({ origin, version, root })),
    };
    await this.#cleanStops.publish(replicator.stoppedPeers(), (excuses) =>
      this.heartbeatSender.beat(this.health, { ...pulse, excuses }, isUrgent || hasStopped),
    );
  }

  async #persist(): Promise<void> {
    this.#due.remember = now() + PERSIST_MS;
    const freshAt = Math.max(0, Date.now() - (now() - this.freshAt));
    this.replicator.remember({ beat: this.heartbeatSender.acknowledged, freshAt });
    await this.#options.logComparison?.save(this.replicator.cluster);
  }

  /** Sends the queued calls and a final heartbeat that announces the shutdown. Never rejects. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.wake();
    await this.#running;
    await this.compactor.settled();
    try {
      if (this.#connectionProblem === undefined) {
        await this.#send();
        await this.#beat(true);
      }
      await this.#persist();
    } catch (error) {
      this.#options.log('warn', 'cannot announce the shutdown to the other brokers', {
        error: String(error),
      });
    }
    const why = obstacleOf('stopping', 'this broker is shutting down');
    this.#connectionProblem = why;
    this.sender.refuseWaiting(why);
    this.sender.giveUp(why);
    for (const { reject } of this.#tasks.splice(0)) reject(unavailable(why));
    await this.followers.notify();
  }
}
