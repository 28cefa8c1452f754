/** Buffers requests during an upgrade, while the new gateways accept but the old broker still owns the audit log. */

import { Failure } from '../../common/errors/failure.ts';
import type { ConnectedPeer } from '../../identity/caller.ts';
import { bytesOf, type IncomingRequest } from './handler.ts';
import { type Reply, type Router, refuse } from './router.ts';

export type Routing = Pick<
  Router,
  'opened' | 'placeOf' | 'noteClient' | 'closed' | 'handle' | 'cancel' | 'endWait'
>;

const MAX_BYTES_PER_WORKLOAD = 16 << 20;
const MAX_BYTES = 128 << 20;
/** Added to each request's size. */
const OVERHEAD_BYTES = 1024;

/** Deadlines are absolute and keep running. The gateway cancels a request whose deadline passes. */
export class HeldRequests implements Routing {
  readonly #callers = new Map<number, ConnectedPeer>();
  readonly #held = new Map<Reply, { readonly request: IncomingRequest; readonly spiffeId: string }>();
  readonly #bytes = new Map<string, number>();
  #allBytes = 0;

  opened(connection: number, caller: ConnectedPeer): void {
    this.#callers.set(connection, caller);
  }

  /** The policy is not active yet. */
  placeOf(): 'inside' {
    return 'inside';
  }

  noteClient(connection: number, client: string): void {
    const caller = this.#callers.get(connection);
    if (caller !== undefined) caller.client ??= client;
  }

  closed(connection: number): void {
    this.#callers.delete(connection);
  }

  handle(request: IncomingRequest, reply: Reply): void {
    const spiffeId = this.#callers.get(request.connection)?.identity?.spiffeId.id ?? '';
    const size = sizeOf(request);
    if (
      (this.#bytes.get(spiffeId) ?? 0) + size > MAX_BYTES_PER_WORKLOAD ||
      this.#allBytes + size > MAX_BYTES
    ) {
      refuse(
        reply,
        new Failure('BUSY', 'too many requests are waiting for this broker to start: try again', {
          because: 'broker-restarting',
        }),
      );
      return;
    }
    this.#count(spiffeId, size);
    // Copy the payload, which is a view that would keep a larger buffer alive.
    this.#held.set(reply, { request: { ...request, payload: Buffer.from(request.payload) }, spiffeId });
  }

  cancel(reply: Reply): void {
    const held = this.#held.get(reply);
    if (held === undefined) return;
    this.#held.delete(reply);
    this.#count(held.spiffeId, -sizeOf(held.request));
  }

  endWait(): void {
    // A held request has not begun to wait, and the gateway asks again.
  }

  /** Hands the open connections to `router`, then the requests in arrival order. */
  releaseTo(router: Pick<Routing, 'opened' | 'handle'>): void {
    for (const [connection, caller] of this.#callers) router.opened(connection, caller);
    this.#callers.clear();
    for (const [reply, { request }] of this.#held) {
      this.cancel(reply);
      router.handle(request, reply);
    }
  }

  #count(spiffeId: string, bytes: number): void {
    this.#bytes.set(spiffeId, (this.#bytes.get(spiffeId) ?? 0) + bytes);
    this.#allBytes += bytes;
  }
}

function sizeOf(request: IncomingRequest): number {
  return bytesOf(request) + OVERHEAD_BYTES;
}
