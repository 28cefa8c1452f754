/** Follows one gateway's limit of open files, and decides whether it drops new connections for lack of capacity. */

import { LastingShortage, SAMPLE_MS, type Shortage } from '../../../common/alarms/lasting-shortage.ts';
import { descriptorLimitOf } from '../../../common/descriptors.ts';
import type { LogLevel } from '../../../common/telemetry/log.ts';
import { CAPACITIES, type Capacity, MIN_FREE_SOCKETS } from '../protocol.ts';

/** Node's own descriptors, the pipes and the listening sockets, with a margin for connections that are closing. */
const OWN_DESCRIPTORS = 32;

interface WatchedGateway {
  /** Sends a Sockets frame. */
  setSockets(count: number): void;
  log(level: LogLevel, message: string): void;
}

/** The broker reads the limit, because a gateway may read no file, and `prlimit` can change it at any time. */
export class CapacityWatch {
  readonly #gateway: WatchedGateway;
  readonly #shortage: LastingShortage<Capacity>;
  #descriptorLimit: number | undefined;
  #reported: Shortage<Capacity> | undefined;
  #timer: NodeJS.Timeout | undefined;

  constructor(gateway: WatchedGateway) {
    this.#gateway = gateway;
    this.#shortage = new LastingShortage((shortage) => {
      if (shortage === undefined) gateway.log('info', 'has room for new connections again');
      else gateway.log('error', describeShortage(shortage));
    });
  }

  /** It outlasts a restart of the process, whose successor usually fills up again. */
  get shortage(): Shortage<Capacity> | undefined {
    return this.#shortage.current;
  }

  start(pid: number | undefined): void {
    if (pid === undefined) return;
    this.#sample(pid);
    this.#timer = setInterval(() => this.#sample(pid), SAMPLE_MS).unref();
  }

  stop(): void {
    clearInterval(this.#timer);
    this.#descriptorLimit = undefined;
    this.#reported = undefined;
  }

  /** Takes a Full frame. Returns false if it is invalid. */
  report(limit: number, payload: Buffer): boolean {
    const of = CAPACITIES.find((known) => known === payload.toString('latin1'));
    this.#reported = of && { of, limit };
    return of !== undefined || payload.length === 0;
  }

  noteLimits(limits: { readonly maxConnections: number; readonly maxConnectionsPerAddress: number }): void {
    this.#shortage.noteLimit('max_connections', limits.maxConnections);
    this.#shortage.noteLimit('max_connections_per_address', limits.maxConnectionsPerAddress);
  }

  #sample(pid: number): void {
    const limit = descriptorLimitOf(pid);
    if (limit !== undefined && limit !== this.#descriptorLimit) {
      this.#descriptorLimit = limit;
      this.#gateway.setSockets(socketsWithin(limit));
      this.#shortage.noteLimit('descriptors', limit);
    }
    this.#shortage.sample(this.#seen());
  }

  #seen(): Shortage<Capacity> | undefined {
    const limit = this.#descriptorLimit;
    // The metrics and publication gateways have no authenticated clients, and report nothing.
    const isTooLow = limit !== undefined && socketsWithin(limit) < MIN_FREE_SOCKETS;
    if (isTooLow || this.#reported?.of === 'descriptors') return { of: 'descriptors', limit };
    return this.#reported;
  }
}

/** Returns how many connections of any kind fit in a gateway with this limit of open files. */
function socketsWithin(descriptorLimit: number): number {
  return Math.min(Math.max(0, descriptorLimit - OWN_DESCRIPTORS), 2 ** 31);
}

/** Returns a predicate, whose subject is the gateway. */
export function describeShortage({ of, limit }: Shortage<Capacity>): string {
  if (of !== 'descriptors') return `refuses new connections: limits.${of} (${limit}) is reached`;
  const why = limit === undefined ? '' : ` (its limit is ${limit} open files)`;
  return `drops new connections: it has run out of file descriptors${why}`;
}
