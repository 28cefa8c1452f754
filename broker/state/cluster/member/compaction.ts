/** Compacts the journal: takes periodic snapshots, and prunes the records that no member needs. */

import type { Log } from '../../../common/telemetry/log.ts';
import { AbsenceRows } from '../../tables/absence-rows.ts';
import { MemberRows } from '../../tables/member-rows.ts';
import { RequestRows } from '../../tables/request-rows.ts';
import { JournalError, type JournalPoll, type Signed } from '../journal.ts';
import type { Trouble } from '../trouble.ts';
import type { Peers } from './peers.ts';
import { publishSnapshot } from './snapshots.ts';
import { StoredSnapshot, type StoredSnapshotOptions } from './stored-snapshot.ts';

/** The minimum interval between periodic snapshots. */
const PAUSE_MS = 60_000;
/** The pause after a failure, and between two replacements of an invalid snapshot. */
const RETRY_MS = 5000;

interface CompactionOptions extends StoredSnapshotOptions {
  readonly peers: Peers;
  /** The number of records between snapshots. */
  readonly snapshotEvery: number;
  readonly now: () => number;
  readonly log: Log;
}

export class JournalCompactor {
  readonly #options: CompactionOptions;
  readonly #stored: StoredSnapshot;
  #work: Promise<void> | undefined;
  /** True while this broker takes and uploads a snapshot. */
  isPublishing = false;
  #replacedAt = Number.NEGATIVE_INFINITY;
  #notBefore = Number.NEGATIVE_INFINITY;
  /** Describes the last failure, until an attempt succeeds or none is due any more. */
  failure: Trouble | undefined;
  /** `#basis` at the last snapshot. */
  #published: string | undefined;

  constructor(options: CompactionOptions) {
    this.#options = options;
    this.#stored = new StoredSnapshot(options);
  }

  /** Starts a snapshot or a prune if one is due. Call it after a poll that is consistent with the replica. */
  after(poll: JournalPoll, cluster: string, isLeader: boolean): void {
    const snapshotVersion = this.#stored.validVersion(poll, cluster);
    if (this.#work !== undefined) return;
    if (this.#isPausing && this.failure !== undefined) return;
    this.#startDueWork(poll, cluster, isLeader, snapshotVersion);
    if (this.#work === undefined) this.failure = undefined;
  }

  get #isPausing(): boolean {
    return this.#options.now() < this.#notBefore;
  }

  #startDueWork(
    poll: JournalPoll,
    cluster: string,
    isLeader: boolean,
    snapshotVersion: number | undefined,
  ): void {
    if (snapshotVersion === undefined) {
      if (isLeader) this.#replace(cluster, poll.snapshot?.statement);
      return;
    }
    const isDue = !this.#isPausing && poll.head.version - snapshotVersion >= this.#options.snapshotEvery;
    if (isLeader && this.#basis() !== this.#published) this.#publish(cluster);
    else if (isLeader && isDue) this.#publish(cluster, { pauseMs: PAUSE_MS });
    else this.#prune(poll, snapshotVersion, isLeader);
  }

  /** Somebody who keeps overwriting the snapshot must not keep the leader busy. */
  #replace(cluster: string, invalid: Signed | undefined): void {
    const now = this.#options.now();
    if (invalid !== undefined) {
      if (now < this.#replacedAt + RETRY_MS) return;
      this.#replacedAt = now;
    }
    this.#publish(cluster, { replaces: invalid });
  }

  #publish(
    cluster: string,
    { replaces, pauseMs }: { replaces?: Signed | undefined; pauseMs?: number } = {},
  ): void {
    const basis = this.#basis();
    this.isPublishing = true;
    this.#start('store a snapshot, so the database grows and new members may be unable to join', async () => {
      await publishSnapshot(this.#options, cluster, replaces);
      this.#published = basis;
      if (pauseMs !== undefined) this.#notBefore = this.#options.now() + pauseMs;
    });
  }

  #prune(poll: JournalPoll, snapshotVersion: number, isLeader: boolean): void {
    const { replica, journal, peers } = this.#options;
    const needed = peers.origins.map(
      (origin) =>
        peers.heartbeatOf(origin)?.position.version ?? (replica.numberOf(origin) > 0 ? 0 : poll.head.version),
    );
    const floor = Math.min(snapshotVersion, ...needed);
    if (floor > replica.base.version) replica.prune(floor);
    if (isLeader && floor > poll.base) {
      this.#start('prune the journal after its snapshot, so the database grows', () => journal.prune(floor));
    }
  }

  /**
   * A change needs a new snapshot: a joiner cannot verify a removed member, an absent member rejoins from one that
   * names it, an erased secret must not stay, and an older build can join only after the records of a first-use table.
   */
  #basis(): string {
    const { replica, statements } = this.#options;
    const secret = Buffer.from(new RequestRows(replica.store).secret() ?? []);
    const absences = new AbsenceRows(replica.store).all().length;
    const members = [...statements.members().keys()];
    const former = [this.#options.roster.former().length, new MemberRows(replica.store).changedAt()];
    const format = [replica.store.isSwitchedOver, replica.store.firstUseTables()];
    return JSON.stringify([members, former, absences, format, secret.toString('hex')]);
  }

  /** @param task what `work` does and why it matters, to follow "cannot" */
  #start(task: string, work: () => Promise<void>): void {
    this.#work = work()
      .then(() => {
        this.failure = undefined;
      })
      .catch((error) => {
        this.failure = {
          problem: `${this.#options.statements.origin} cannot ${task}: ${error instanceof JournalError ? error.message : error}`,
          remedy: `${remedyFor(error)}; it retries every ${RETRY_MS / 1000} s, and needs no restart`,
        };
        this.#notBefore = this.#options.now() + RETRY_MS;
        this.#options.log('warn', 'the shared journal could not be compacted', { error: String(error) });
      })
      .finally(() => {
        this.#work = undefined;
        this.isPublishing = false;
      });
  }

  async settled(): Promise<void> {
    await this.#work;
  }
}

function remedyFor(error: unknown): string {
  if (error instanceof JournalError) {
    return 'correct that in PostgreSQL, or raise cluster.database.timeout if it timed out';
  }
  return 'check that its state directory is writable and has space for two copies of state.db';
}
