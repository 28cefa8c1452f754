/**
 * `listen.metrics` through the life of a broker's process: it answers before the broker is put together, while that is handed over,
 * and until it has ended. What its gateway serves is brought on a timer, so that no number of requests costs the broker anything.
 */

import { treeRoot } from '../../hsm-adapters/processes/isolation.ts';
import type { ListeningSocket } from '../api/gateway/parent/listening-sockets.ts';
import { MetricsGateway } from '../api/gateway/parent/metrics-gateway.ts';
import type { Log } from '../common/telemetry/log.ts';
import { loadMetricsSdk } from '../common/telemetry/metrics.ts';
import type { LastmileConfig } from './config/config.ts';
import { configuredUsers } from './config/process-users.ts';
import { ENDING } from './status/serving.ts';
import type { Core } from './wiring/core.ts';

const STARTING = 'the broker is starting';
const HEALTH_MS = 250;
/** Well under any scrape interval: counters that move in step with the scrapes would make their rates jump. */
const METRICS_MS = 5_000;

export class MetricsListener {
  readonly #open: (isWaiting: boolean) => MetricsGateway;
  readonly #log: Log;
  #running:
    | { readonly gateway: MetricsGateway; readonly started: Promise<void>; readonly timer: NodeJS.Timeout }
    | undefined;
  #notServing: () => readonly string[] = () => [STARTING];
  /** Undefined while none is open: its metrics cannot be collected then. */
  #core: Core | undefined;
  #collectedAt = 0;
  /** Readiness and the gateway's process at the last collection: when either changes, the next is due at once. */
  #collectedFor = '';
  #isCollecting = false;
  #isFailing = false;
  #closed: Promise<void> | undefined;

  constructor({ isolation }: LastmileConfig, socket: ListeningSocket, log: Log) {
    this.#log = log;
    this.#open = (isWaiting) =>
      new MetricsGateway({
        socket,
        isWaiting,
        user: configuredUsers(isolation).metricsGateway,
        root: treeRoot(),
        log,
        notServing: () => this.#notServing(),
      });
  }

  /**
   * A broker is being put together: alive, and not ready. Starts the gateway the first time, and does not wait for it.
   *
   * @param isWaiting the gateway of another broker answers until `watch`
   */
  starting({ isWaiting }: { readonly isWaiting: boolean }): void {
    this.#say([STARTING]);
    if (this.#running !== undefined) return;
    const gateway = this.#open(isWaiting);
    const started = gateway.start();
    // Both while the broker waits for its tokens. `watch` tells what went wrong.
    void Promise.allSettled([started, loadMetricsSdk()]);
    this.#running = { gateway, started, timer: setInterval(() => this.#bring(gateway), HEALTH_MS).unref() };
  }

  /** After `starting`. Resolves when the health and the metrics of `core` are served. @throws GatewayError when it cannot listen */
  async watch(core: Core): Promise<MetricsGateway> {
    const { gateway, started } = this.#running!;
    await started;
    this.#core = core;
    this.#notServing = core.notServing;
    await Promise.all([gateway.bringHealth(), this.#collect(gateway, core)]);
    gateway.accept();
    return gateway;
  }

  /** The broker hands over to another. Requests are held and none is refused, so it stays as ready as it is. */
  hold(): void {
    this.#say(this.#notServing());
  }

  ending(): void {
    this.#say([ENDING]);
  }

  /** Safe to call again. @param lingerMs for probes that have just connected, where another broker goes on */
  async close(lingerMs = 0): Promise<void> {
    clearInterval(this.#running?.timer);
    this.#closed ??= this.#running?.gateway.drain(lingerMs);
    await this.#closed;
  }

  #say(notServing: readonly string[]): void {
    this.#core = undefined;
    this.#notServing = () => notServing;
    void this.#running?.gateway.bringHealth();
  }

  #bring(gateway: MetricsGateway): void {
    void gateway.bringHealth();
    const core = this.#core;
    if (core === undefined || this.#isCollecting) return;
    const dueAt = this.#collectedAt + Math.min(core.config.telemetry.intervalMs, METRICS_MS);
    if (performance.now() >= dueAt || this.#situation(gateway) !== this.#collectedFor)
      void this.#collect(gateway, core);
  }

  #situation(gateway: MetricsGateway): string {
    return JSON.stringify([this.#notServing().length === 0, gateway.processes()]);
  }

  async #collect(gateway: MetricsGateway, { metrics }: Core): Promise<void> {
    this.#isCollecting = true;
    this.#collectedAt = performance.now();
    this.#collectedFor = this.#situation(gateway);
    try {
      await gateway.bringMetrics(await metrics.text());
      this.#isFailing = false;
    } catch (error) {
      if (!this.#isFailing) this.#log('warn', 'the metrics cannot be collected', { error: String(error) });
      this.#isFailing = true;
    } finally {
      this.#isCollecting = false;
    }
  }
}
