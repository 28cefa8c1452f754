/** Limits a gateway's memory and concurrent requests per connection, per workload and in total. */

import type { Http2Session } from 'node:http2';
import { type Place, shareLimit, shareName } from '../../../../policy/names/share.ts';

const MAX_PER_CONNECTION = 16 << 20;
/** Covers all connections of one SPIFFE ID, and equals the broker's own limit. */
const MAX_PER_WORKLOAD = 32 << 20;
/** Covers the ID's connections from outside its networks. The largest request fits. */
const MAX_OUTSIDE = 4 << 20;
const MAX_TOTAL = 128 << 20;
/** Part of the total is reserved for small users, so a few workloads at their limit cannot lock out the others. */
const RESERVE: Reserve = { bytes: 16 << 20, smallClientBytes: 1 << 20 };
/** Connections that have not attested use a separate pool. */
const MAX_UNATTESTED = 48 << 20;
/** Guarantees each of the 1,024 possible unattested connections enough memory for a typical Attest request. */
const UNATTESTED_RESERVE: Reserve = { bytes: 32 << 20, smallClientBytes: 32 << 10 };

/** The last `bytes` of a limit are available only to children that hold at most `smallClientBytes`. */
interface Reserve {
  readonly bytes: number;
  readonly smallClientBytes: number;
}

/**
 * A hierarchical memory quota: a connection's bytes count against its workload, and a workload's against the total.
 * Bytes are reserved before they are buffered. Requests count while they arrive and wait, and responses until the
 * client reads them.
 */
export class MemoryQuota {
  readonly #limit: number;
  #parent: MemoryQuota | undefined;
  readonly #reserve: Reserve | undefined;
  #bytes = 0;

  private constructor(limit: number, above?: MemoryQuota, reserve?: Reserve) {
    this.#reserve = reserve;
    this.#limit = limit;
    this.#parent = above;
  }

  static ofAll(): MemoryQuota {
    return new MemoryQuota(MAX_TOTAL, undefined, RESERVE);
  }

  static ofUnattested(): MemoryQuota {
    return new MemoryQuota(MAX_UNATTESTED, undefined, UNATTESTED_RESERVE);
  }

  /** Moves this connection's bytes to another workload's quota. */
  moveTo(workload: MemoryQuota): void {
    this.#parent?.release(this.#bytes);
    this.#parent = workload;
    workload.add(this.#bytes);
  }

  ofWorkload(isOutside = false): MemoryQuota {
    return new MemoryQuota(isOutside ? MAX_OUTSIDE : MAX_PER_WORKLOAD, this);
  }

  ofConnection(): MemoryQuota {
    return new MemoryQuota(MAX_PER_CONNECTION, this);
  }

  get bytes(): number {
    return this.#bytes;
  }

  get isExceeded(): boolean {
    return this.#bytes > this.#limit;
  }

  /** Reserves `bytes`. Returns false and reserves nothing if any limit would be exceeded. */
  tryReserve(bytes: number): boolean {
    let below = 0;
    for (let at: MemoryQuota | undefined = this; at !== undefined; at = at.#parent) {
      const held = at.#bytes + bytes;
      const reserve = at.#reserve;
      if (held > at.#limit - (reserve !== undefined && below > reserve.smallClientBytes ? reserve.bytes : 0))
        return false;
      below = held;
    }
    this.add(bytes);
    return true;
  }

  /** Counts bytes that cannot be rejected, such as a response. Over the limit, `tryReserve` fails until usage drops. */
  add(bytes: number): void {
    for (let at: MemoryQuota | undefined = this; at !== undefined; at = at.#parent) at.#bytes += bytes;
  }

  release(bytes: number): void {
    this.add(-bytes);
  }
}

/** The lowest stream limit for a connection, so that calls waiting for approval cannot block all others. */
const MIN_STREAMS = 4;
/** Watch calls have their own per-connection limit and do not count as requests. */
const WATCHES_PER_CONNECTION = 4;
const MAX_UNATTESTED_REQUESTS = 8;
/** The full stream limit is restored after this long without overload. */
const RECOVERY_MS = 10_000;

/** Kept outside `Workload`, because a connection can change its workload. */
const advertisedStreams = new WeakMap<Http2Session, number>();

interface WorkloadLimits {
  readonly maxRequestsPerWorkload: number;
  readonly maxStreamsPerConnection: number;
}

/** One connection's part of its workload's counts, which moves with the connection. */
export interface CallCounts {
  requests: number;
  watches: number;
}

/**
 * Limits one SPIFFE ID's concurrent requests across all its connections to this gateway. Each `Place` of the ID
 * has its own instance.
 *
 * A rejected client retries immediately, so rejection alone saves no work. A workload over its limit therefore also
 * gets a lower SETTINGS_MAX_CONCURRENT_STREAMS on each connection. Standard clients then queue calls themselves, and
 * HTTP/2 refuses excess streams from others before any handler runs.
 */
export class Workload {
  readonly spiffeId: string;
  readonly isOutside: boolean;
  readonly share: string;
  readonly held: MemoryQuota;
  readonly #limits: WorkloadLimits;
  /** Resume callbacks of streams that are paused because the workload is at its limit. */
  readonly #stalled = new Set<() => void>();
  connections = 0;
  #requests = 0;
  #watches = 0;
  #streams: number;
  #lastExcess = Number.NEGATIVE_INFINITY;

  constructor(spiffeId: string, held: MemoryQuota, limits: WorkloadLimits, place: Place = 'inside') {
    this.spiffeId = spiffeId;
    this.isOutside = place === 'outside';
    this.share = shareName(spiffeId, place);
    this.held = held;
    this.#limits = limits;
    this.#streams = limits.maxStreamsPerConnection;
  }

  /** Unattested connections all have the empty SPIFFE ID, so they share one position in the fair queue. */
  static forUnattested(held: MemoryQuota, { maxStreamsPerConnection }: WorkloadLimits): Workload {
    return new Workload('', held, {
      maxStreamsPerConnection,
      maxRequestsPerWorkload: MAX_UNATTESTED_REQUESTS,
    });
  }

  /** Unary calls whose headers have arrived, plus stream messages that the broker is processing. */
  get requests(): number {
    return this.#requests;
  }

  get watches(): number {
    return this.#watches;
  }

  get #maxRequests(): number {
    return shareLimit(this.#limits.maxRequestsPerWorkload, this.isOutside);
  }

  get isFull(): boolean {
    return this.#requests >= this.#maxRequests;
  }

  /** Returns false if the limit is exceeded. The request counts until `end` either way. */
  begin(connection: CallCounts): boolean {
    connection.requests += 1;
    this.#requests += 1;
    return this.#requests <= this.#maxRequests;
  }

  end(connection: CallCounts): void {
    connection.requests -= 1;
    this.#requests -= 1;
    for (const resume of this.#stalled) {
      this.#stalled.delete(resume);
      resume();
      // Resume one stream for each finished request.
      return;
    }
  }

  /** Returns false if the limit is exceeded. The watch counts until `endWatch` either way. */
  beginWatch(connection: CallCounts): boolean {
    connection.watches += 1;
    this.#watches += 1;
    return this.#watches <= WATCHES_PER_CONNECTION * this.connections;
  }

  endWatch(connection: CallCounts): void {
    connection.watches -= 1;
    this.#watches -= 1;
  }

  /** Takes over a connection and its open calls. */
  takeOver(previous: Workload, { requests, watches }: CallCounts): void {
    previous.connections -= 1;
    previous.#requests -= requests;
    previous.#watches -= watches;
    this.connections += 1;
    this.#requests += requests;
    this.#watches += watches;
    const stalled = [...previous.#stalled];
    previous.#stalled.clear();
    for (const resume of stalled) resume();
  }

  whenNotFull(resume: () => void): void {
    this.#stalled.add(resume);
  }

  forget(resume: () => void): void {
    this.#stalled.delete(resume);
  }

  /** Call for each unary call. Advertises the stream limit to the call's connection if it has changed. */
  tell(session: Http2Session | undefined, now: number): void {
    const most = this.#maxRequests;
    const widest = this.#limits.maxStreamsPerConnection;
    if (this.#requests > most) {
      this.#lastExcess = now;
      const share = Math.max(MIN_STREAMS, Math.floor(most / Math.max(1, this.connections)));
      this.#streams = Math.min(this.#streams, share);
    } else if (this.#streams < widest && this.#requests < most / 4 && now - this.#lastExcess > RECOVERY_MS) {
      this.#streams = widest;
    }
    if (session === undefined || (advertisedStreams.get(session) ?? widest) === this.#streams) return;
    // If an earlier SETTINGS frame is unacknowledged, a later call sends the update.
    if (session.closed || session.destroyed || session.pendingSettingsAck) return;
    advertisedStreams.set(session, this.#streams);
    session.settings({ maxConcurrentStreams: this.#streams });
  }
}
