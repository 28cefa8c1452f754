/** Counts the bytes that callers have a gateway hold: by connection, by workload and in all. */

import type { Http2Session } from 'node:http2';

/** What one connection may have this process hold … */
const MAX_PER_CONNECTION = 16 << 20;
/** … all connections of one SPIFFE ID, as much as the broker takes from it … */
const MAX_PER_WORKLOAD = 32 << 20;
/** … and everybody together. */
const MAX_IN_ALL = 128 << 20;
/** Of that, for workloads that hold little: a few that hold all they may do not keep out the others. */
const RESERVE: Reserve = { bytes: 16 << 20, little: 1 << 20 };
/** Connections that have not attested hold theirs apart, … */
const MAX_OF_STRANGERS = 48 << 20;
/** … and each of the 1,024 that there can be has room for an ordinary Attest, whatever the others hold. */
const RESERVE_OF_STRANGERS: Reserve = { bytes: 32 << 20, little: 32 << 10 };

/** The last `bytes` of a limit are for those who hold no more than `little`. */
interface Reserve {
  readonly bytes: number;
  readonly little: number;
}

/**
 * Bytes that callers have this process hold, counted before they are held: requests while they arrive and wait, answers
 * until they are taken. What a connection holds counts for its workload, and that for all.
 */
export class HeldBytes {
  readonly #limit: number;
  #above: HeldBytes | undefined;
  readonly #reserve: Reserve | undefined;
  #bytes = 0;

  private constructor(limit: number, above?: HeldBytes, reserve?: Reserve) {
    this.#reserve = reserve;
    this.#limit = limit;
    this.#above = above;
  }

  static ofAll(): HeldBytes {
    return new HeldBytes(MAX_IN_ALL, undefined, RESERVE);
  }

  static ofStrangers(): HeldBytes {
    return new HeldBytes(MAX_OF_STRANGERS, undefined, RESERVE_OF_STRANGERS);
  }

  /** Of a connection that has attested: what it holds counts for its workload from now on. */
  moveTo(workload: HeldBytes): void {
    this.#above?.give(this.#bytes);
    this.#above = workload;
    workload.add(this.#bytes);
  }

  ofWorkload(): HeldBytes {
    return new HeldBytes(MAX_PER_WORKLOAD, this);
  }

  ofConnection(): HeldBytes {
    return new HeldBytes(MAX_PER_CONNECTION, this);
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** False, and nothing is counted, when a bound would be passed. */
  take(bytes: number): boolean {
    let below = 0;
    for (let at: HeldBytes | undefined = this; at !== undefined; at = at.#above) {
      const held = at.#bytes + bytes;
      const reserve = at.#reserve;
      if (held > at.#limit - (reserve !== undefined && below > reserve.little ? reserve.bytes : 0))
        return false;
      below = held;
    }
    this.add(bytes);
    return true;
  }

  /** Counts what cannot be refused any more, such as an answer: then nothing new is taken until there is room. */
  add(bytes: number): void {
    for (let at: HeldBytes | undefined = this; at !== undefined; at = at.#above) at.#bytes += bytes;
  }

  give(bytes: number): void {
    this.add(-bytes);
  }
}

/** A connection is not narrowed below this: calls that wait for people must not stand in the way of all others. */
const MIN_STREAMS = 4;
/** Calls that wait for news: they take no place of a request, and have a few of their own on each connection. */
const WATCHES_PER_CONNECTION = 4;
/** Open at once on a connection that has not attested. */
const REQUESTS_PER_STRANGER = 8;
/** After so long without too many calls, connections are as wide as before. */
const CALM_MS = 10_000;

/** How many streams each connection has been told it may have; that outlasts its change of workload when it attests. */
const told = new WeakMap<Http2Session, number>();

interface WorkloadLimits {
  readonly maxRequestsPerWorkload: number;
  readonly maxStreamsPerConnection: number;
}

/**
 * One SPIFFE ID at this gateway, over all of its connections: what it may have open at once.
 *
 * Who is refused for having too much open asks again at once, which costs this process as much as it saves. So a workload
 * beyond its bound is also told, by HTTP/2's own setting, to open fewer streams on each connection: stock clients then wait
 * by themselves, and what others send in spite of it is refused by HTTP/2 before anybody looks at it.
 */
export class Workload {
  readonly spiffeId: string;
  readonly held: HeldBytes;
  readonly #limits: WorkloadLimits;
  /** Streams that read no further because of what their workload has open. */
  readonly #stalled = new Set<() => void>();
  connections = 0;
  #requests = 0;
  #watches = 0;
  #streams: number;
  #lastExcess = Number.NEGATIVE_INFINITY;

  constructor(spiffeId: string, held: HeldBytes, limits: WorkloadLimits) {
    this.spiffeId = spiffeId;
    this.held = held;
    this.#limits = limits;
    this.#streams = limits.maxStreamsPerConnection;
  }

  /** Of one connection that has not attested. All of these have the empty SPIFFE ID, and so share one turn at the pipe. */
  static ofStranger(held: HeldBytes, { maxStreamsPerConnection }: WorkloadLimits): Workload {
    const stranger = new Workload('', held, {
      maxStreamsPerConnection,
      maxRequestsPerWorkload: REQUESTS_PER_STRANGER,
    });
    stranger.connections = 1;
    return stranger;
  }

  /** Unary calls from their headers on, and messages of streams that the broker has. */
  get requests(): number {
    return this.#requests;
  }

  /** Calls that wait for news. */
  get watches(): number {
    return this.#watches;
  }

  get isFull(): boolean {
    return this.#requests >= this.#limits.maxRequestsPerWorkload;
  }

  /** False: that is one too many. It counts until `end` all the same. */
  begin(): boolean {
    this.#requests += 1;
    return this.#requests <= this.#limits.maxRequestsPerWorkload;
  }

  end(): void {
    this.#requests -= 1;
    for (const resume of this.#stalled) {
      this.#stalled.delete(resume);
      resume();
      // One for one.
      return;
    }
  }

  /** False: that is one too many. It counts until `endWatch` all the same. */
  beginWatch(): boolean {
    this.#watches += 1;
    return this.#watches <= WATCHES_PER_CONNECTION * this.connections;
  }

  endWatch(): void {
    this.#watches -= 1;
  }

  /** Takes over the calls that a connection opened before it had attested. */
  takeOver(stranger: Workload): void {
    this.#requests += stranger.#requests;
    this.#watches += stranger.#watches;
    for (const resume of stranger.#stalled) resume();
  }

  /** Called once when there is room again. */
  whenNotFull(resume: () => void): void {
    this.#stalled.add(resume);
  }

  forget(resume: () => void): void {
    this.#stalled.delete(resume);
  }

  /** To be called for each unary call: tells its connection how many streams it may have, when that has changed. */
  tell(session: Http2Session | undefined, now: number): void {
    const { maxRequestsPerWorkload: most, maxStreamsPerConnection: widest } = this.#limits;
    if (this.#requests > most) {
      this.#lastExcess = now;
      const share = Math.max(MIN_STREAMS, Math.floor(most / Math.max(1, this.connections)));
      this.#streams = Math.min(this.#streams, share);
    } else if (this.#streams < widest && this.#requests < most / 4 && now - this.#lastExcess > CALM_MS) {
      this.#streams = widest;
    }
    if (session === undefined || (told.get(session) ?? widest) === this.#streams) return;
    // The next call tells it, once the last word has been heard.
    if (session.closed || session.destroyed || session.pendingSettingsAck) return;
    told.set(session, this.#streams);
    session.settings({ maxConcurrentStreams: this.#streams });
  }
}
