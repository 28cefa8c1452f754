/**
 * Counts, on the broker's side of the pipe, the calls that use each key on each token, and holds the workers' own counters against
 * them. A call is one C_Sign, C_Encrypt or C_Decrypt.
 */

import type { ObjectRef } from '../adapter.ts';
import { FrameError } from '../processes/frame-channel.ts';
import type { CounterQuery } from '../protocol/worker-frames.ts';
import { readCounted } from './worker-messages.ts';

/** Calls with one object since this broker started, over all its workers. Only `pending` ever goes down. */
export class Tally {
  /** Requests that were sent. */
  asked = 0;
  /** Those of `asked` that were proofs, canaries and signatures of the log's key. */
  own = 0;
  /** Answered with a result. */
  done = 0;
  /** The most that failed requests, and those lost with their worker, may have made. */
  doubtful = 0;
  /** The most that unanswered requests may make. */
  pending = 0;
  /** What the workers say that they have done. */
  worker = 0;
  /** Those of `done` whose worker ended before it was asked for its counter. */
  unreported = 0;
  /** By how much the workers' counters were outside what their answers allow. */
  difference = 0;
}

/** One object in the life of one worker. */
export class MeteredObject {
  readonly #tally: Tally;
  /** Since the worker's last report. */
  #done = 0;
  #doubtful = 0;

  constructor(tally: Tally) {
    this.#tally = tally;
  }

  /** `calls`: the most that the request can make. */
  asked(calls: number, isOwn: boolean): void {
    this.#tally.asked += 1;
    this.#tally.pending += calls;
    if (isOwn) this.#tally.own += 1;
  }

  done(calls: number): void {
    this.#tally.pending -= calls;
    this.#tally.done += 1;
    this.#done += 1;
  }

  failed(calls: number, mayHaveRun: boolean): void {
    this.#tally.pending -= calls;
    if (!mayHaveRun) return;
    this.#tally.doubtful += calls;
    this.#doubtful += calls;
  }

  /** Exact under any load: the pipe keeps its order, so a report follows the very answers that it counts. */
  reported(calls: number): void {
    this.#tally.worker += calls;
    this.#tally.difference += Math.max(0, this.#done - calls, calls - this.#done - this.#doubtful);
    this.#done = 0;
    this.#doubtful = 0;
  }

  workerEnded(): void {
    this.#tally.unreported += this.#done;
  }
}

/** The token's usage counters by CKA_ID; undefined: the worker ended first. */
type Counters = ReadonlyMap<string, number> | undefined;

/** One worker, from its login to its end. */
export class WorkerMeter {
  readonly #token: TokenMeter;
  readonly #send: (payload: Buffer) => void;
  readonly #byRef = new Map<ObjectRef, MeteredObject>();
  readonly #byCkaId = new Map<string, MeteredObject>();
  readonly #waiting: ((counters: Counters) => void)[] = [];

  /** `send` puts a Count frame on the pipe. */
  constructor(token: TokenMeter, send: (payload: Buffer) => void) {
    this.#token = token;
    this.#send = send;
    token.workers.add(this);
  }

  bound(ref: ObjectRef, ckaId: string): void {
    const object = this.#byCkaId.get(ckaId) ?? new MeteredObject(this.#token.of(ckaId));
    this.#byCkaId.set(ckaId, object);
    this.#byRef.set(ref, object);
  }

  released(ref: ObjectRef): void {
    this.#byRef.delete(ref);
  }

  object(ref: ObjectRef): MeteredObject | undefined {
    return this.#byRef.get(ref);
  }

  /** Has the worker report its counters, and read those of the token that `query` names. Never rejects; has no time limit. */
  count(query?: CounterQuery): Promise<Counters> {
    return new Promise((resolve) => {
      this.#waiting.push(resolve);
      this.#send(Buffer.from(JSON.stringify({ counters: query })));
    });
  }

  /** A Counted frame. @throws FrameError */
  counted(payload: Buffer): void {
    const { calls, counters } = readCounted(payload);
    if (this.#waiting.length === 0) throw new FrameError('token worker: an answer to no question');
    if ([...calls.keys()].some((ckaId) => !this.#byCkaId.has(ckaId)))
      throw new FrameError('token worker: a counter of an object that was never bound');
    for (const [ckaId, object] of this.#byCkaId) object.reported(calls.get(ckaId) ?? 0);
    this.#waiting.shift()!(counters);
  }

  ended(): void {
    this.#token.workers.delete(this);
    for (const object of this.#byCkaId.values()) object.workerEnded();
    for (const resolve of this.#waiting.splice(0)) resolve(undefined);
  }
}

/** One device. It has two workers during a module swap or a PIN change. */
export class TokenMeter {
  readonly workers = new Set<WorkerMeter>();
  /** By CKA_ID in hex. */
  readonly tallies = new Map<string, Tally>();

  of(ckaId: string): Tally {
    let tally = this.tallies.get(ckaId);
    if (tally === undefined) {
      tally = new Tally();
      this.tallies.set(ckaId, tally);
    }
    return tally;
  }
}

/** All devices that this broker has logged into. */
export class UseMeter {
  readonly #tokens = new Map<string, TokenMeter>();

  of(serial: string): TokenMeter {
    const token = this.#tokens.get(serial) ?? new TokenMeter();
    this.#tokens.set(serial, token);
    return token;
  }
}
