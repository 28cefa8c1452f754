/** Counts the requests that each workload has open, and bounds their bytes. */

import type { Method } from '../../proto/methods.ts';

/** Bytes of requests that are not answered, of one workload and of all: what waits stays in memory. */
const MAX_BYTES_PER_WORKLOAD = 32 << 20;
const MAX_BYTES = 256 << 20;
/** Of those of all, for who has little: a few workloads do not keep out all others, nor the operator who would freeze them. */
const LEFT_TO_OTHERS = 32 << 20;
const LITTLE = 1 << 20;

/** What a workload has open. */
interface Open {
  bytes: number;
  requests: number;
  /** Of them, those that wait for news. */
  watches: number;
}

const NOTHING_OPEN: Readonly<Open> = { bytes: 0, requests: 0, watches: 0 };

export class OpenRequests {
  readonly #workloads = new Map<string, Open>();
  #allBytes = 0;

  of(spiffeId: string): Readonly<Open> {
    return this.#workloads.get(spiffeId) ?? NOTHING_OPEN;
  }

  /** False: there is no room. */
  take(spiffeId: string, size: number, { isWatch }: Method): boolean {
    const open = this.#workloads.get(spiffeId) ?? { ...NOTHING_OPEN };
    const own = open.bytes + size;
    const most = own > LITTLE ? MAX_BYTES - LEFT_TO_OTHERS : MAX_BYTES;
    if (own > MAX_BYTES_PER_WORKLOAD || this.#allBytes + size > most) return false;
    open.bytes += size;
    open.requests += 1;
    if (isWatch) open.watches += 1;
    this.#allBytes += size;
    this.#workloads.set(spiffeId, open);
    return true;
  }

  give(spiffeId: string, size: number, { isWatch }: Method): void {
    this.#allBytes -= size;
    const open = this.#workloads.get(spiffeId);
    if (open === undefined) return;
    open.bytes -= size;
    open.requests -= 1;
    if (isWatch) open.watches -= 1;
    if (open.requests === 0) this.#workloads.delete(spiffeId);
  }
}
