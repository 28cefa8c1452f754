/** Counts C_Sign, C_Encrypt and C_Decrypt calls per key and token, and reconciles them with the workers' counts. */

import type { ObjectRef } from '../adapter.ts';
import { FrameError } from '../processes/frame-channel.ts';
import type { CounterQuery } from '../protocol/worker-frames.ts';
import { type CounterReading, readCounted } from './worker-messages.ts';

/** The totals for one object across all workers since this broker started. Only `pending` can decrease. */
export class Tally {
  /** Requests sent. */
  asked = 0;
  /** The part of `asked` that was self-tests, canaries, repeats of refused input and log key signatures. */
  own = 0;
  /** Requests that succeeded. */
  done = 0;
  /** The most calls that failed requests, and requests lost with their worker, can have made. */
  doubtful = 0;
  /** The most calls that pending requests can make. */
  pending = 0;
  /** Calls that the workers reported. */
  worker = 0;
  /** The part of `done` whose worker exited before it reported its counts. */
  unreported = 0;
  /** The total by which the workers' reports fell outside the range that their replies allow. */
  difference = 0;
}

/** Counts the calls on one object during one worker's lifetime. */
export class MeteredObject {
  readonly #tally: Tally;
  /** Counted since the worker's last report. */
  #done = 0;
  #doubtful = 0;

  constructor(tally: Tally) {
    this.#tally = tally;
  }

  /** `calls` is the most calls that the request can make. */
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

  /** Compares a report with the replies. This is exact, because the pipe delivers it after the replies it counts. */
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

/** Undefined if the worker exited first. */
type Counters = CounterReading | undefined;

/** Counts the calls of one worker from its login until it exits. */
export class WorkerMeter {
  /** Returns why this worker must not send its PIN to the device's `UsageApi` now. */
  readonly apiProblem: () => string | undefined;
  readonly #token: TokenMeter;
  readonly #send: (payload: Buffer) => void;
  readonly #byRef = new Map<ObjectRef, MeteredObject>();
  readonly #byCkaId = new Map<string, MeteredObject>();
  readonly #waiting: ((counters: Counters) => void)[] = [];

  /** `send` writes a Count frame to the worker. */
  constructor(
    token: TokenMeter,
    send: (payload: Buffer) => void,
    apiProblem: WorkerMeter['apiProblem'] = () => undefined,
  ) {
    this.apiProblem = apiProblem;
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

  /** Requests the worker's counts and the usage counters that `query` names. Never rejects and has no timeout. */
  count(query?: CounterQuery): Promise<Counters> {
    return new Promise((resolve) => {
      this.#waiting.push(resolve);
      this.#send(Buffer.from(JSON.stringify({ counters: query })));
    });
  }

  /** Handles a Counted frame. @throws FrameError */
  counted(payload: Buffer): void {
    const { calls, ...counters } = readCounted(payload);
    if (this.#waiting.length === 0) throw new FrameError('token worker: a reply that matches no request');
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

/** The counts for one device. It has two workers during a module swap or a PIN change. */
export class TokenMeter {
  readonly workers = new Set<WorkerMeter>();
  /** Keyed by CKA_ID in hex. */
  readonly tallies = new Map<string, Tally>();

  of(ckaId: string): Tally {
    let tally = this.tallies.get(ckaId);
    if (tally === undefined) {
      tally = new Tally();
      this.tallies.set(ckaId, tally);
    }
    return tally;
  }

  /** Reads usage counters through one worker. Has no timeout. @throws Error if no worker may send its PIN */
  async readCounters(query: CounterQuery): Promise<Counters> {
    const workers = [...this.workers];
    // The oldest worker has bound the most keys, so it has the fewest to search for.
    if (query.source !== 'api') return await workers[0]?.count(query);
    // The newest has the latest settings.
    const worker = workers.findLast((one) => one.apiProblem() === undefined);
    const problem = worker === undefined ? workers.at(-1)?.apiProblem() : undefined;
    if (problem !== undefined) throw new Error(problem);
    return await worker?.count(query);
  }
}

/** The counts for all devices that this broker has logged into. */
export class UseMeter {
  readonly #tokens = new Map<string, TokenMeter>();

  of(serial: string): TokenMeter {
    const token = this.#tokens.get(serial) ?? new TokenMeter();
    this.#tokens.set(serial, token);
    return token;
  }
}
