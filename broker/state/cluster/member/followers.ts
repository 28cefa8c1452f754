/** Delivers peers' changes to local listeners. A slow listener delays no other, and its backlog is bounded. */

import { setImmediate as nextTurn } from 'node:timers/promises';
import { afterRunning } from '../../../../hsm-adapters/processes/pauses.ts';
import { SerialWork } from '../../../base/serial-work.ts';
import type { Log } from '../../../common/telemetry/log.ts';
import type { Call } from '../call.ts';

/** Beyond this backlog the calls are dropped, and the listener reads its tables again instead. */
export const MAX_PENDING_CALLS = 10_000;
/** A listener that runs longer counts as failing until it returns, so that waiters do not pile up behind it. */
export const STALL_MS = 30_000;

interface Follower {
  readonly port: string;
  readonly listener: (calls: readonly Call[]) => void | Promise<void>;
  pending: Call[];
  /** True if the listener must be called with an empty list, so that it reloads. `pending` is empty meanwhile. */
  needsReload: boolean;
  /** Set while the listener runs. Resolves to whether it succeeded, or to false once it has stalled. */
  running: Promise<boolean> | undefined;
  isFailing: boolean;
}

export class Followers {
  readonly #log: Log;
  readonly #all = new Set<Follower>();
  readonly #rounds = new SerialWork();

  constructor(log: Log) {
    this.#log = log;
  }

  add(port: string, listener: Follower['listener']): Disposable {
    const follower: Follower = {
      port,
      listener,
      pending: [],
      needsReload: true,
      running: undefined,
      isFailing: false,
    };
    this.#all.add(follower);
    return { [Symbol.dispose]: () => void this.#all.delete(follower) };
  }

  note(call: Call): void {
    for (const follower of this.#all) if (follower.port === call.port) enqueue(follower, call);
  }

  /** Delivers all queued calls. Resolves to true if every listener applied them. Never rejects. */
  async notify(): Promise<boolean> {
    const round = this.#rounds.enqueue(async () => {
      const deliveries: Promise<boolean>[] = [];
      for (const follower of this.#all) {
        if (follower.running === undefined && !isDue(follower)) continue;
        const delivery = this.#deliver(follower);
        deliveries.push(delivery);
        // Start listeners in order, but do not wait for one that blocks on I/O: the next may have a freeze to apply.
        await Promise.race([delivery, nextTurn()]);
      }
      return deliveries;
    });
    return (await Promise.all(await round)).every(Boolean);
  }

  async #deliver(follower: Follower): Promise<boolean> {
    if (follower.running !== undefined && !(await follower.running)) return false;
    // A run that another round has just started includes this round's calls.
    if (follower.running !== undefined) return follower.running;
    if (!isDue(follower) || !this.#all.has(follower)) return true;
    const { promise, resolve } = Promise.withResolvers<boolean>();
    follower.running = promise;
    const stall = (): void => {
      this.#failed(follower, `no result within ${STALL_MS} ms`);
      resolve(false);
    };
    const cancelStall = afterRunning(STALL_MS, stall, afterUnreferenced);
    void this.#run(follower).then((isApplied) => {
      cancelStall();
      follower.running = undefined;
      resolve(isApplied);
    });
    return promise;
  }

  async #run(follower: Follower): Promise<boolean> {
    const calls = follower.pending;
    follower.pending = [];
    follower.needsReload = false;
    try {
      await follower.listener(calls);
      follower.isFailing = false;
      return true;
    } catch (error) {
      const later = follower.pending.splice(0);
      follower.needsReload ||= calls.length === 0;
      for (const call of calls.concat(later)) enqueue(follower, call);
      this.#failed(follower, String(error));
      return false;
    }
  }

  #failed(follower: Follower, error: string): void {
    if (!follower.isFailing)
      this.#log('error', 'a change made at another broker has not been applied here', {
        port: follower.port,
        error,
      });
    follower.isFailing = true;
  }
}

/** A listener that hangs must not keep the process alive. */
function afterUnreferenced(ms: number, callback: () => void): () => void {
  const timer = setTimeout(callback, ms).unref();
  return () => clearTimeout(timer);
}

function isDue({ pending, needsReload }: Follower): boolean {
  return needsReload || pending.length > 0;
}

function enqueue(follower: Follower, call: Call): void {
  if (follower.needsReload || follower.pending.push(call) <= MAX_PENDING_CALLS) return;
  follower.pending = [];
  follower.needsReload = true;
}
