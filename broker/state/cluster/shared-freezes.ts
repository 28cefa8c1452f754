/** The freezes in force at one broker of a cluster: those of the journal, and its own that the journal lacks. */

import { Failure } from '../../common/errors/failure.ts';
import { Freezes, subjectOf } from '../freezes.ts';
import type { RestrictionWrites } from '../restriction-writes.ts';
import type { StateStore } from '../sqlite/database.ts';
import { portOf } from '../sqlite/port.ts';
import { type FreezeRow, FreezeRows, type FreezeStore } from '../tables/freeze-rows.ts';
import type { Cluster } from './cluster.ts';

interface Sending {
  /** Before this start, a freeze could not be sent; it may have been since. */
  readonly wasHeldUp: boolean;
  /** The journal has all that it lacked. */
  readonly onSent: () => void;
}

/**
 * The journal's order decides between a freeze and its lifting. A freeze that cannot be sent is the cluster's to keep and to send
 * once: written again from here, it would undo what another broker has lifted since.
 */
export class SharedFreezes extends Freezes implements Disposable {
  readonly #copy: FreezeRows;
  readonly #port: FreezeStore;
  readonly #cluster: Pick<Cluster, 'unsent'>;
  readonly #writes: RestrictionWrites;
  /** Not known to be on this broker's disk, by subject. */
  readonly #unkept = new Map<string, FreezeRow>();
  readonly #following: Disposable;
  readonly #onSent: () => void;
  /** A freeze could not be sent at once, and `onSent` has not been called since. */
  #wasHeldUp: boolean;

  constructor(
    store: StateStore,
    cluster: Pick<Cluster, 'follow' | 'unsent'>,
    writes: RestrictionWrites,
    { wasHeldUp, onSent }: Sending,
  ) {
    const port = portOf(FreezeRows, store);
    super(port, writes, []);
    this.#copy = new FreezeRows(store);
    this.#port = port;
    this.#cluster = cluster;
    this.#writes = writes;
    this.#onSent = onSent;
    this.#wasHeldUp = wasHeldUp;
    this.#read();
    this.#following = cluster.follow(FreezeRows, () => this.#read());
  }

  /** In one turn of the event loop: between two, a freeze may move from the unsent into the copy. */
  #read(): void {
    const own = [...this.#unsent(), ...this.#unkept.values()];
    this.holdOnly([...this.#copy.all(), ...own]);
    if (!this.#wasHeldUp || own.length > 0) return;
    this.#wasHeldUp = false;
    this.#onSent();
  }

  #unsent(): readonly FreezeRow[] {
    return this.#cluster.unsent(FreezeRows).flatMap((call) => (call.method === 'put' ? call.parameters : []));
  }

  override isUnsent(row: FreezeRow): boolean {
    return this.#wasHeldUp && this.#unsent().some((unsent) => subjectOf(unsent) === subjectOf(row));
  }

  /** Other brokers may call it otherwise, and another token by its name. */
  override subjectFor(token: Parameters<Freezes['subjectFor']>[0]): string {
    return token.knownSerial ?? token.name;
  }

  /** Resolves also when the database is away: it holds here then, over a restart too, and `Cluster.confirmed` names nobody. */
  override async put(row: FreezeRow): Promise<void> {
    const subject = subjectOf(row);
    await this.#writes.restrict({
      about: `freeze ${subject}`,
      outcome: 'frozen',
      apply: () => {
        this.#unkept.set(subject, row);
        this.holdOnly([...this.list(), row]);
      },
      write: async () => {
        try {
          await this.#port.put(row);
        } catch (error) {
          this.#wasHeldUp = true;
          if (!(error instanceof Failure && error.reason === 'STATE_UNAVAILABLE')) throw error;
        }
        if (this.#unkept.get(subject) === row) this.#unkept.delete(subject);
        this.#read();
      },
    });
  }

  /** @throws Failure STATE_UNAVAILABLE: it holds until the journal is seen to have its lifting */
  override async lift(row: FreezeRow): Promise<boolean> {
    const subject = subjectOf(row);
    const newer = await this.#writes.allow(`freeze ${subject}`, () => this.#port.remove(row));
    if (this.#unkept.get(subject) === row) this.#unkept.delete(subject);
    this.#read();
    return newer === undefined && !this.list().some((held) => subjectOf(held) === subject);
  }

  [Symbol.dispose](): void {
    this.#following[Symbol.dispose]();
  }
}
