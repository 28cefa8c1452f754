/** Tracks whether a gateway has room for new connections, by measures that no unauthenticated peer can move. */

import type { FrameChannel } from '../../../../../hsm-adapters/processes/frame-channel.ts';
import { type Capacity, GatewayFrame, type GatewayLimits, MIN_FREE_SOCKETS } from '../../protocol.ts';

/** The approvers' pages get this part of the control gateway's sockets. */
const PAGES_SHARE = 1 / 4;

/**
 * Without a free descriptor, libuv accepts and closes each connection and reports nothing. The gateway therefore
 * counts its sockets against the number that the broker derives from its limit of open files.
 */
export class Headroom {
  /** From the latest Sockets frame. */
  sockets = Infinity;
  readonly #admitted: () => number;
  #recheckRefused: (() => Capacity | undefined) | undefined;

  /** `admitted` counts the open connections of authenticated clients. */
  constructor(admitted: () => number) {
    this.#admitted = admitted;
  }

  /** The sockets that unauthenticated peers may take. With more, they could use up the descriptors. */
  get freeSockets(): number {
    return Math.max(this.sockets - this.#admitted(), MIN_FREE_SOCKETS / 2);
  }

  /** Returns what is used up. A connection limit counts only if the latest authenticated client was refused. */
  get exhausted(): Capacity | undefined {
    if (this.freeSockets < MIN_FREE_SOCKETS) return 'descriptors';
    return this.#recheckRefused?.();
  }

  /** Call it for each authenticated client. For a refused one, pass a function that says which limit still bars newcomers. */
  noteDecision(recheckRefused: (() => Capacity | undefined) | undefined): void {
    this.#recheckRefused = recheckRefused;
  }
}

/** Applies a Sockets frame. The pages' clients are unauthenticated, so they must not take the operators' sockets. */
export function shareSockets(
  count: number,
  headroom: Headroom,
  pages?: { setSockets(count: number): void },
): void {
  const forPages = pages === undefined ? 0 : Math.floor(count * PAGES_SHARE);
  pages?.setSockets(forPages);
  headroom.sockets = count - forPages;
}

/** Returns a function that sends a Full frame if anything has changed since its last call. */
export function fullReporter(headroom: Headroom, limits: GatewayLimits, channel: FrameChannel): () => void {
  let sent = { capacity: '', limit: 0 };
  return () => {
    const capacity = headroom.exhausted ?? '';
    const limit = limitOf(capacity, limits);
    if (capacity === sent.capacity && limit === sent.limit) return;
    sent = { capacity, limit };
    channel.send(GatewayFrame.Full, limit, Buffer.from(capacity));
  };
}

function limitOf(capacity: Capacity | '', limits: GatewayLimits): number {
  if (capacity === 'max_connections') return limits.maxConnections;
  if (capacity === 'max_connections_per_address') return limits.maxConnectionsPerAddress;
  return 0;
}
