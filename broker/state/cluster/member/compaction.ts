/** Compacts the journal: takes periodic snapshots, and prunes the records that no member needs. */

import type { Log } from '../../../common/telemetry/log.ts';
import { AbsenceRows } from '../../tables/absence-rows.ts';
import { RequestRows } from '../../tables/request-rows.ts';
import type { JournalPoll } from '../journal.ts';
import type { Peers } from './peers.ts';
import { publishSnapshot, type SnapshotParts } from './snapshots.ts';

/** The minimum interval between periodic snapshots. The pause after a failure is a twelfth of it. */
const PAUSE_MS = 60_000;

interface CompactionOptions extends SnapshotParts {
  readonly peers: Peers;
  /** The number of records between snapshots. */
  readonly snapshotEvery: number;
  readonly now: () => number;
  readonly log: Log;
}

export class JournalCompactor {
  readonly #options: CompactionOptions;
  #work: Promise<void> | undefined;
  #notBefore = Number.NEGATIVE_INFINITY;
  #hasFailed = false;
  /** `#basis` at the last snapshot. */
  #published: string | undefined;

  constructor(options: CompactionOptions) {
    this.#options = options;
  }

  /** Starts a snapshot or a prune if one is due. Call it after a poll that is consistent with the replica. */
  after(poll: JournalPoll, cluster: string, isLeader: boolean): void {
    if (this.#work !== undefined) return;
    const { replica, journal, peers, snapshotEvery, now } = this.#options;
    const { snapshotVersion } = poll;
    const basis = this.#basis();
    const isPausing = now() < this.#notBefore;
    if (isPausing && this.#hasFailed) return;
    const isMissing = snapshotVersion === undefined || basis !== this.#published;
    if (isLeader && (isMissing || (!isPausing && poll.head.version - snapshotVersion >= snapshotEvery))) {
      this.#start(async () => {
        await publishSnapshot(this.#options, cluster);
        this.#published = basis;
        if (!isMissing) this.#notBefore = now() + PAUSE_MS;
      });
      return;
    }
    const needed = peers.origins.map(
      (origin) =>
        peers.heartbeatOf(origin)?.position.version ?? (replica.numberOf(origin) > 0 ? 0 : poll.head.version),
    );
    const floor = Math.min(snapshotVersion ?? 0, ...needed);
    if (floor > replica.base.version) replica.prune(floor);
    if (isLeader && floor > poll.base) this.#start(() => journal.prune(floor));
  }

  /**
   * A change needs a new snapshot: a joiner cannot verify a removed member, an absent member rejoins from one that
   * names it, and an erased secret must not stay.
   */
  #basis(): string {
    const { replica, statements } = this.#options;
    const secret = Buffer.from(new RequestRows(replica.store).secret() ?? []);
    const absences = new AbsenceRows(replica.store).all().length;
    const members = [...statements.members().keys()];
    const former = [this.#options.roster.former().length, this.#options.roster.isRecorded];
    return JSON.stringify([members, former, absences, replica.store.isSwitchedOver, secret.toString('hex')]);
  }

  #start(work: () => Promise<void>): void {
    this.#hasFailed = false;
    this.#work = work()
      .catch((error) => {
        this.#hasFailed = true;
        this.#notBefore = this.#options.now() + PAUSE_MS / 12;
        this.#options.log('warn', 'the shared journal could not be compacted', { error: String(error) });
      })
      .finally(() => {
        this.#work = undefined;
      });
  }

  async settled(): Promise<void> {
    await this.#work;
  }
}
