/** Keeps the journal short: a snapshot now and then, and away with the records that no listed broker needs. */

import type { Log } from '../../../common/telemetry/log.ts';
import type { Look } from '../journal.ts';
import type { Peers } from './peers.ts';
import { publishSnapshot, type SnapshotParts } from './snapshots.ts';

/** After a failure, and between two snapshots that are made for the number of records. */
const PAUSE_MS = 60_000;

interface UpkeepOptions extends SnapshotParts {
  readonly peers: Peers;
  /** Records after which the next snapshot is due. */
  readonly snapshotEvery: number;
  readonly now: () => number;
  readonly log: Log;
}

export class Upkeep {
  readonly #options: UpkeepOptions;
  #work: Promise<void> | undefined;
  #notBefore = Number.NEGATIVE_INFINITY;
  #hasFailed = false;
  /** Who was listed when this broker last made one: a new broker cannot check what one has signed that is not listed any more. */
  #listed: string | undefined;

  constructor(options: UpkeepOptions) {
    this.#options = options;
  }

  /** After a look that the copy agrees with. Starts what is due. */
  after(look: Look, cluster: string, isSteward: boolean): void {
    if (this.#work !== undefined) return;
    const { replica, journal, statements, peers, snapshotEvery, now } = this.#options;
    const { snapshotVersion } = look;
    const listed = [...statements.members().keys()].join(' ');
    const isPausing = now() < this.#notBefore;
    if (isPausing && this.#hasFailed) return;
    const isMissing = snapshotVersion === undefined || listed !== this.#listed;
    if (isSteward && (isMissing || (!isPausing && look.head.version - snapshotVersion >= snapshotEvery))) {
      this.#start(async () => {
        await publishSnapshot(this.#options, cluster);
        this.#listed = listed;
        if (!isMissing) this.#notBefore = now() + PAUSE_MS;
      });
      return;
    }
    const needed = peers.origins.map(
      (origin) =>
        peers.heartbeatOf(origin)?.position.version ?? (replica.numberOf(origin) > 0 ? 0 : look.head.version),
    );
    const floor = Math.min(snapshotVersion ?? 0, ...needed);
    if (floor > replica.base.version) replica.prune(floor);
    if (isSteward && floor > look.base) this.#start(() => journal.prune(floor));
  }

  #start(work: () => Promise<void>): void {
    this.#hasFailed = false;
    this.#work = work()
      .catch((error) => {
        this.#hasFailed = true;
        this.#notBefore = this.#options.now() + PAUSE_MS / 12;
        this.#options.log('warn', 'the shared journal could not be tidied', { error: String(error) });
      })
      .finally(() => {
        this.#work = undefined;
      });
  }

  async settled(): Promise<void> {
    await this.#work;
  }
}
