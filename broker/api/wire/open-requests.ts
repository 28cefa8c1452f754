/** Counts each workload's pending requests and limits their total size. */

import type { Method } from '../../base/methods.ts';

const MAX_BYTES_PER_WORKLOAD = 32 << 20;
const MAX_BYTES = 256 << 20;
/** Reserved for callers that hold little, so a few workloads cannot lock out the others or an operator. */
const RESERVED_BYTES = 32 << 20;
const SMALL_USER_BYTES = 1 << 20;

interface Usage {
  bytes: number;
  requests: number;
  watches: number;
}

const NO_USAGE: Readonly<Usage> = { bytes: 0, requests: 0, watches: 0 };

export class OpenRequests {
  readonly #workloads = new Map<string, Usage>();
  #allBytes = 0;

  of(spiffeId: string): Readonly<Usage> {
    return this.#workloads.get(spiffeId) ?? NO_USAGE;
  }

  /** Reserves memory for a request. Returns false if a limit would be exceeded. */
  tryReserve(spiffeId: string, size: number, { isWatch }: Method): boolean {
    const open = this.#workloads.get(spiffeId) ?? { ...NO_USAGE };
    const own = open.bytes + size;
    const most = own > SMALL_USER_BYTES ? MAX_BYTES - RESERVED_BYTES : MAX_BYTES;
    if (own > MAX_BYTES_PER_WORKLOAD || this.#allBytes + size > most) return false;
    open.bytes += size;
    open.requests += 1;
    if (isWatch) open.watches += 1;
    this.#allBytes += size;
    this.#workloads.set(spiffeId, open);
    return true;
  }

  release(spiffeId: string, size: number, { isWatch }: Method): void {
    this.#allBytes -= size;
    const open = this.#workloads.get(spiffeId);
    if (open === undefined) return;
    open.bytes -= size;
    open.requests -= 1;
    if (isWatch) open.watches -= 1;
    if (open.requests === 0) this.#workloads.delete(spiffeId);
  }
}
