/** Places for connections that have not shown who they are, shared between networks. */

import type { Socket } from 'node:net';
import { peerNetwork } from '../../../../policy/names/peer-address.ts';

/** Who has had so long, and is still a stranger, may have to go for another. */
const PATIENCE_MS = 1_000;
/** A network with no more than so many keeps them for their time, whoever comes: strangers may have many networks. */
const FEW = 8;

/** The two ends of a TCP connection, as Node names them. */
export interface SocketAddresses {
  readonly remoteAddress?: string | undefined;
  readonly remotePort?: number | undefined;
  readonly localAddress?: string | undefined;
  readonly localPort?: number | undefined;
}

interface Stranger {
  readonly socket: Socket;
  readonly network: string;
  readonly since: number;
}

/**
 * Connections of whom nothing is known yet. They have places of their own, so that however many there are, none of them
 * takes one from who has been let in.
 *
 * When the places are taken, one is given up for each that comes: of the network with most of them, who has said nothing, or
 * has had its time, the oldest first. Behind one balancer all are of one network, and it is silence that tells them apart.
 * For who comes from another network with fewer, one goes in any case: whoever is quick enough would hold all places.
 */
export class Strangers {
  /** How many places there are. */
  most: number;
  /** By the addresses and ports of the connection, in the order in which they came. */
  readonly #all = new Map<string, Stranger>();
  readonly #perNetwork = new Map<string, number>();

  constructor(most: number) {
    this.most = most;
  }

  get size(): number {
    return this.#all.size;
  }

  /** More than half of the places are taken. */
  get isCrowded(): boolean {
    return this.#all.size * 2 > this.most;
  }

  has(key: string, socket: Socket): boolean {
    return this.#all.get(key)?.socket === socket;
  }

  /** @returns whom there was no room for: `socket` itself, or the one that makes way for it; it is to be closed */
  come(key: string, socket: Socket, address: string, now: number): Socket | undefined {
    const network = peerNetwork(address);
    let leaving: Socket | undefined;
    this.leave(key);
    if (this.#all.size >= this.most) {
      const oldest = this.#whoLeaves(network, now);
      if (oldest === undefined) return socket;
      leaving = this.#all.get(oldest)?.socket;
      this.leave(oldest);
    }
    this.#all.set(key, { socket, network, since: now });
    this.#perNetwork.set(network, (this.#perNetwork.get(network) ?? 0) + 1);
    return leaving;
  }

  /**
   * It is no stranger any more, or gone.
   *
   * @param socket the one that is gone: the next with the same ports may have come before that was told
   */
  leave(key: string, socket?: Socket): void {
    const stranger = this.#all.get(key);
    if (stranger === undefined || (socket !== undefined && stranger.socket !== socket)) return;
    this.#all.delete(key);
    const left = (this.#perNetwork.get(stranger.network) ?? 1) - 1;
    if (left === 0) this.#perNetwork.delete(stranger.network);
    else this.#perNetwork.set(stranger.network, left);
  }

  #whoLeaves(comer: string, now: number): string | undefined {
    let busiest = '';
    let most = 0;
    for (const [network, count] of this.#perNetwork) if (count > most) [busiest, most] = [network, count];
    let oldest: string | undefined;
    for (const [key, { socket, network, since }] of this.#all) {
      if (network !== busiest) continue;
      if (socket.bytesRead === 0 || now - since > PATIENCE_MS) return key;
      oldest ??= key;
    }
    return most > FEW && (this.#perNetwork.get(comer) ?? 0) + 1 < most ? oldest : undefined;
  }
}

/** The key of a connection that is gone already. */
export const UNKNOWN = '';

/** What no two connections have in common at a time. */
export function keyOf({ remoteAddress, remotePort, localAddress, localPort }: SocketAddresses): string {
  if (remoteAddress === undefined || localAddress === undefined) return UNKNOWN;
  return `${remoteAddress} ${remotePort} ${localAddress} ${localPort}`;
}
