/** Tells the rooms what others have changed, and knows how far they all go by it. */

import type { Call } from '../state/shared/call.ts';
import type { Log } from '../telemetry/log.ts';

interface Follower {
  readonly port: string;
  readonly listener: (calls: readonly Call[]) => void | Promise<void>;
  /** Undefined: it has been told of everything. */
  untold: Call[] | undefined;
  isFailing: boolean;
}

export class Followers {
  readonly #log: Log;
  readonly #all = new Set<Follower>();
  #round: Promise<unknown> = Promise.resolve();

  constructor(log: Log) {
    this.#log = log;
  }

  add(port: string, listener: Follower['listener']): Disposable {
    const follower: Follower = { port, listener, untold: [], isFailing: false };
    this.#all.add(follower);
    return { [Symbol.dispose]: () => void this.#all.delete(follower) };
  }

  note(call: Call): void {
    for (const follower of this.#all) {
      if (follower.port !== call.port) continue;
      follower.untold ??= [];
      follower.untold.push(call);
    }
  }

  /** After the rounds before it. Whether all have taken what was noted so far. Never rejects. */
  tell(): Promise<boolean> {
    const round = this.#round.then(async () => {
      let isTaken = true;
      // One that fails keeps no other from hearing of a freeze.
      for (const follower of this.#all) isTaken = (await this.#tell(follower)) && isTaken;
      return isTaken;
    });
    this.#round = round;
    return round;
  }

  async #tell(follower: Follower): Promise<boolean> {
    const calls = follower.untold;
    if (calls === undefined) return true;
    follower.untold = undefined;
    try {
      await follower.listener(calls);
      follower.isFailing = false;
      return true;
    } catch (error) {
      follower.untold = calls.concat(follower.untold ?? []);
      if (!follower.isFailing)
        this.#log('error', 'a change made at another broker is not in force here', {
          port: follower.port,
          error: String(error),
        });
      follower.isFailing = true;
      return false;
    }
  }
}
