/** Exports traces and metrics to the collector configured in lastmile.yaml, through the egress process. */

import { hostname } from 'node:os';
import type { Signal } from '../../api/egress/otlp-protocol.ts';
import { OtlpQueue } from '../../api/egress/parent/otlp-queue.ts';
import type { Method } from '../../base/methods.ts';
import type { Alarm } from '../../common/alarms/alarm.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { RequestTrace, TraceContext, Tracer } from '../../common/telemetry/traces/request-trace.ts';
import { Sampler, type Sampling } from '../../common/telemetry/traces/sampler.ts';
import { SpanBatch } from '../../common/telemetry/traces/span-batch.ts';
import { VERSION } from '../../common/telemetry/version.ts';
import { waitAtMost } from '../process/timeout.ts';
import type { ConfigReloader } from '../reload/config-reloader.ts';
import type { EgressReloader } from '../reload/egress-reloader.ts';

/** A batch is sent when it reaches this size or age. */
const BATCH_BYTES = 1 << 20;
const BATCH_MS = 1_000;
/** About 25,000 requests. */
const QUEUE_BYTES = 16 << 20;
/** Added to the collector's timeout to allow for a restart of the egress process. */
const EGRESS_GRACE_MS = 10_000;
/** How long shutdown waits for the last spans to be delivered. */
const FLUSH_TIMEOUT_MS = 1_000;

export class OtlpExporter implements Tracer {
  readonly queues: Readonly<Record<Signal, OtlpQueue>>;
  /** OpenTelemetry resource attributes, matching those of the audit log's OTLP sinks. */
  readonly resource: Readonly<Record<string, string>>;
  readonly #batch: SpanBatch;
  #sampler: Sampler | undefined;
  #timer: NodeJS.Timeout | undefined;

  constructor(configuration: ConfigReloader, egressReloader: EgressReloader, log: Log) {
    const queueOf = (signal: Signal, maxBytes: number): OtlpQueue =>
      new OtlpQueue({
        signal,
        maxBytes,
        log,
        post: async (body) => {
          const timeoutMs =
            (configuration.current.telemetry.otlp?.collector.timeoutMs ?? 0) + EGRESS_GRACE_MS;
          return await egressReloader.egress?.call('otlp.post', { signal }, { timeoutMs, body });
        },
      });
    // Metrics are cumulative, so only the newest batch needs to be queued.
    this.queues = { traces: queueOf('traces', QUEUE_BYTES), metrics: queueOf('metrics', 0) };
    this.resource = {
      'service.name': 'lastmile',
      'service.version': VERSION,
      'service.instance.id': configuration.current.audit.origin,
      'host.name': hostname(),
    };
    this.#batch = new SpanBatch(this.resource);
  }

  sample(workload: string, traceparent: string): TraceContext | undefined {
    return this.#sampler?.sample(workload, traceparent, performance.now());
  }

  record(trace: RequestTrace, context: TraceContext, method: Method): void {
    if (this.#sampler === undefined) return;
    this.#batch.add(trace, context, method);
    if (this.#batch.bytes >= BATCH_BYTES) this.#send();
    else this.#timer ??= setTimeout(() => this.#send(), BATCH_MS).unref();
  }

  alarms(): readonly Alarm[] {
    return Object.values(this.queues).flatMap((queue) => queue.alarms());
  }

  /** Sends the pending spans, waiting at most a second. */
  async flush(): Promise<void> {
    this.#send();
    await waitAtMost(FLUSH_TIMEOUT_MS, this.queues.traces.flush());
  }

  close(): void {
    this.setSampling(undefined);
    for (const queue of Object.values(this.queues)) queue.close();
  }

  setSampling(sampling: Sampling | undefined): void {
    this.#sampler = sampling && new Sampler(sampling);
    if (sampling !== undefined) return;
    this.#batch.take();
    this.queues.traces.clear();
  }

  #send(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    const { body, spans } = this.#batch.take();
    this.queues.traces.add(body, spans);
  }
}
