/** What a cluster says of a serial, as this broker goes by it: its copy, and its own restrictions that the journal still lacks. */

import { Failure } from '../../../common/errors/failure.ts';
import type { Cluster } from '../../../state/cluster/cluster.ts';
import type { StateStore } from '../../../state/sqlite/database.ts';
import { portOf } from '../../../state/sqlite/port.ts';
import {
  type LoginTurn,
  type PinPlan,
  SerialRows,
  type SerialStore,
} from '../../../state/tables/serial-rows.ts';
import { type Followed, FollowedRows } from '../../../state/tables/token-cursor-rows.ts';
import { TokenRows } from '../../../state/tables/token-rows.ts';

/** Reads in the same turn of the event loop: what is decided by it is done before anything can change. */
export class SerialView {
  readonly cluster: Cluster;
  readonly steps: SerialStore;
  /** This broker's own logins and drains, and the findings of all. */
  readonly own: TokenRows;
  readonly #copy: SerialRows;
  readonly #followed: FollowedRows;

  constructor(store: StateStore, cluster: Cluster) {
    this.cluster = cluster;
    this.steps = portOf(SerialRows, store);
    this.own = new TokenRows(store);
    this.#copy = new SerialRows(store);
    this.#followed = new FollowedRows(store);
  }

  turn(serial: string): LoginTurn {
    const turn = this.#copy.turn(serial);
    const [, refusedAt, refusedPin = ''] = this.#unsent('putRefusal', serial) ?? [];
    return refusedAt === undefined ? turn : { ...turn, refusedAt, refusedPin };
  }

  plan(serial: string): PinPlan {
    const plan = this.#copy.plan(serial);
    return this.#unsent('putHold', serial) === undefined ? plan : { ...plan, isHeld: true };
  }

  isDrained(serial: string): boolean {
    return this.#copy.isDrained(serial) || this.#unsent('putDrain', serial) !== undefined;
  }

  finding(serial: string): string | undefined {
    for (const { method, parameters } of this.cluster.unsent(TokenRows))
      if (method === 'putFinding' && parameters[0] === serial) return parameters[1];
    return this.own.finding(serial);
  }

  #unsent(method: 'putRefusal' | 'putHold' | 'putDrain', serial: string): readonly string[] | undefined {
    for (const call of this.cluster.unsent(SerialRows))
      if (call.method === method && call.parameters[0] === serial)
        return call.parameters as readonly string[];
    return undefined;
  }

  hasFollowed(serial: string): boolean {
    return this.#followed.find(serial) !== undefined;
  }

  /** What was unblocked before this broker had the device was not said of its logins. */
  followed(serial: string): Followed {
    return (
      this.#followed.find(serial) ?? {
        unblocks: this.#copy.turn(serial).unblocks,
        changes: 0,
        isDrained: false,
        afterHold: '',
      }
    );
  }

  /** Durable when it returns. */
  noteFollowed(serial: string, change: Partial<Followed>): void {
    this.#followed.put(serial, { ...this.followed(serial), ...change });
  }

  isLive(origin: string): boolean {
    return this.cluster.peers().some((peer) => peer.origin === origin && peer.isLive);
  }

  /** Resolves after the next look at the database, and after a second in any case. */
  async nextLook(): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    using waiting = new DisposableStack();
    waiting.adopt(setTimeout(resolve, 1000), clearTimeout);
    waiting.use(this.cluster.watch(resolve));
    await promise;
  }
}

/** Undefined in place of the outcome where the database cannot be had: a restriction is kept then, anything else is tried again. */
export async function unlessAway<T>(step: Promise<T>): Promise<T | undefined> {
  try {
    return await step;
  } catch (error) {
    if (error instanceof Failure && error.reason === 'STATE_UNAVAILABLE') return undefined;
    throw error;
  }
}
