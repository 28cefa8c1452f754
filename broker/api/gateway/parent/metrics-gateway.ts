/**
 * The broker's side of the metrics gateway: brings it health and metrics, and takes nothing from it but the word that they have
 * come. One that does not take them is replaced.
 */

import { promisify } from 'node:util';
import { gzip } from 'node:zlib';
import type { ChildUser } from '../../../../hsm-adapters/processes/child-process.ts';
import { metricsFlags } from '../../../../hsm-adapters/processes/isolation.ts';
import type { Log } from '../../../common/telemetry/log.ts';
import { EdgeFrame, type MetricsConfiguration } from '../protocol.ts';
import { ListenerProcess, type ListenerProcessStatus, ProtocolError } from './listener-process.ts';
import type { ListeningSocket } from './listening-sockets.ts';

/** Then the process is killed: a scraper that does not read keeps no broker from ending. */
const DRAIN_LIMIT_MS = 1_000;

interface MetricsGatewayOptions {
  /** Kept and closed by the caller. */
  readonly socket: ListeningSocket;
  /** The process accepts no connection until `accept` is called. */
  readonly isWaiting: boolean;
  readonly user: ChildUser | undefined;
  /** The directory that holds `broker/` and `hsm-adapters/`. */
  readonly root: string;
  readonly log: Log;
  /** Why no key is used now; empty while the broker serves. */
  readonly notServing: () => readonly string[];
}

export class MetricsGateway {
  readonly #process: ListenerProcess;
  readonly #notServing: MetricsGatewayOptions['notServing'];

  constructor({ socket, isWaiting, user, root, log, notServing }: MetricsGatewayOptions) {
    this.#notServing = notServing;
    this.#process = new ListenerProcess({
      role: 'metrics-gateway',
      name: 'metrics-gateway',
      program: 'broker/api/gateway/child/metrics/metrics',
      flags: metricsFlags(root),
      user,
      root,
      log,
      maxDeadlineMs: DRAIN_LIMIT_MS,
      configure: (): MetricsConfiguration => ({
        host: socket.host,
        port: socket.port,
        notServing: notServing(),
      }),
      sockets: [socket],
      isWaiting,
      onFrame: (type) => {
        throw new ProtocolError(`frame of type ${type}, which it may not send`);
      },
      onExit: () => undefined,
    });
  }

  /** @throws GatewayError when it cannot listen */
  async start(): Promise<void> {
    await this.#process.start();
  }

  /** To be called several times a second: without it the gateway says that the broker hangs. Resolves when it is served. */
  bringHealth(): Promise<void> {
    return this.#process.deliver(EdgeFrame.Health, Buffer.from(JSON.stringify(this.#notServing())));
  }

  /** @param text as Prometheus reads it. Compressed off the event loop; so it also fits into one frame. */
  async bringMetrics(text: string): Promise<void> {
    await this.#process.deliver(EdgeFrame.Metrics, await promisify(gzip)(text));
  }

  processes(): readonly ListenerProcessStatus[] {
    return [this.#process.status()];
  }

  accept(): void {
    this.#process.accept();
  }

  /** @param lingerMs how long a connection that is open may take to bring one more request */
  drain(lingerMs: number): Promise<void> {
    return this.#process.drain({ lingerMs, limitMs: lingerMs + DRAIN_LIMIT_MS });
  }
}
