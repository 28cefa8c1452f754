/** Pushes health and metrics to their gateway, which may only acknowledge and is replaced if it does not. */

import { promisify } from 'node:util';
import { gzip } from 'node:zlib';
import type { ChildUser } from '../../../../hsm-adapters/processes/child-process.ts';
import { metricsFlags } from '../../../../hsm-adapters/processes/isolation.ts';
import type { Log } from '../../../common/telemetry/log.ts';
import { GatewayFrame, type MetricsConfiguration } from '../protocol.ts';
import { ListenerProcess, type ListenerProcessStatus, ProtocolError } from './listener-process.ts';
import type { ListeningSocket } from './listening-sockets.ts';

/** The process is killed after this long, so that a stalled scraper cannot delay shutdown. */
const DRAIN_LIMIT_MS = 1_000;

interface MetricsGatewayOptions {
  /** Owned by the caller, which closes it. */
  readonly socket: ListeningSocket;
  readonly isWaiting: boolean;
  readonly user: ChildUser | undefined;
  readonly root: string;
  readonly log: Log;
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

  /** @throws GatewayError if the gateway cannot listen */
  async start(): Promise<void> {
    await this.#process.start();
  }

  /** Call several times a second, or the gateway reports a hung broker. Resolves once the status is served. */
  pushHealth(): Promise<void> {
    return this.#process.deliver(GatewayFrame.Health, Buffer.from(JSON.stringify(this.#notServing())));
  }

  /** Compresses the Prometheus text off the event loop, which also makes it fit in one frame. */
  async pushMetrics(text: string): Promise<void> {
    await this.#process.deliver(GatewayFrame.Metrics, await promisify(gzip)(text));
  }

  processes(): readonly ListenerProcessStatus[] {
    return [this.#process.status()];
  }

  accept(): void {
    this.#process.accept();
  }

  drain(lingerMs: number): Promise<void> {
    return this.#process.drain({ lingerMs, limitMs: lingerMs + DRAIN_LIMIT_MS });
  }
}
