/** Queues the broker's metrics for the collector at the interval set in lastmile.yaml. */

import type { Log } from '../../common/telemetry/log.ts';
import type { Metrics } from '../../common/telemetry/metrics.ts';
import { otlpMetrics } from '../../common/telemetry/otlp-metrics.ts';
import type { ConfigReloader } from '../reload/config-reloader.ts';
import type { TelemetryExporter } from './telemetry.ts';

interface Parts {
  readonly configuration: ConfigReloader;
  readonly telemetryExporter: TelemetryExporter;
  readonly log: Log;
}

/** Sends the first batch immediately, because the duration histogram starts counting at the first collection. */
export function sendMetrics(
  { configuration, telemetryExporter, log }: Parts,
  metrics: Pick<Metrics, 'collect'>,
): Disposable {
  let timer: NodeJS.Timeout | undefined;
  const send = async (): Promise<void> => {
    const exporter = telemetryExporter.otlp;
    if (exporter === undefined) return;
    try {
      const { body, points } = await otlpMetrics(await metrics.collect(), exporter.resource);
      if (timer !== undefined) exporter.queues.metrics.add(body, points);
    } catch (error) {
      log('warn', 'the metrics cannot be collected', { error: String(error) });
    }
  };
  const stop = (): void => {
    clearInterval(timer);
    timer = undefined;
  };
  const start = (): void => {
    stop();
    const { otlp, intervalMs } = configuration.current.telemetry;
    if (otlp?.sendsMetrics !== true) {
      telemetryExporter.otlp?.queues.metrics.clear();
      return;
    }
    timer = setInterval(send, intervalMs).unref();
    void send();
  };
  start();
  configuration.follow(({ telemetry }) => [telemetry.otlp?.sendsMetrics, telemetry.intervalMs], start);
  return { [Symbol.dispose]: stop };
}
