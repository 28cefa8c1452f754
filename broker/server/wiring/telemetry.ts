/** Plugs in the export of traces and metrics over OTLP. */

import type { Method } from '../../base/methods.ts';
import { optionalCode } from '../../common/optional-code.ts';
import type { RequestTrace, TraceContext, Tracer } from '../../common/telemetry/traces/request-trace.ts';
import type { Feature } from './feature.ts';
import type { OtlpExporter } from './otlp-exporter.ts';
import type { BrokerComponents } from './parts.ts';

type Needs = Pick<BrokerComponents, 'configuration' | 'pagesAndEgress' | 'log'>;

const loadOtlpCode = optionalCode('OTLP export', () => import('./otlp-exporter.ts'));
const NOTHING_SENT = { exported: 0, dropped: { 'queue-full': 0, rejected: 0 } };

export const TELEMETRY: Feature<Needs, Pick<BrokerComponents, 'telemetryExporter'>, 'otlp'> = {
  async load({ telemetry }) {
    if (telemetry.otlp !== undefined) await loadOtlpCode();
  },
  open: (needs) => ({ telemetryExporter: new TelemetryExporter(needs) }),
  alarms: ({ telemetryExporter }) => telemetryExporter.otlp?.alarms() ?? [],
  metrics: ({ telemetryExporter }) => ({
    otlp: () =>
      (['traces', 'metrics'] as const).map((signal) => ({
        signal,
        ...(telemetryExporter.otlp?.queues[signal].counts ?? NOTHING_SENT),
      })),
  }),
  close: ({ telemetryExporter }) => telemetryExporter.otlp?.close(),
};

export class TelemetryExporter implements Tracer {
  /** Undefined until a collector is first configured. It then stays, because its counters run from the broker's start. */
  otlp: OtlpExporter | undefined;

  constructor(needs: Needs) {
    this.#configure(needs);
    needs.configuration.follow(
      ({ telemetry: { otlp } }) => [otlp !== undefined, otlp?.traces],
      () => this.#configure(needs),
    );
  }

  sample(workload: string, traceparent: string): TraceContext | undefined {
    return this.otlp?.sample(workload, traceparent);
  }

  record(trace: RequestTrace, context: TraceContext, method: Method): void {
    this.otlp?.record(trace, context, method);
  }

  async flush(): Promise<void> {
    await this.otlp?.flush();
  }

  #configure({ configuration, pagesAndEgress, log }: Needs): void {
    const { otlp } = configuration.current.telemetry;
    if (otlp !== undefined) {
      const { OtlpExporter } = loadOtlpCode.loaded();
      this.otlp ??= new OtlpExporter(configuration, pagesAndEgress.egressReloader, log);
    }
    this.otlp?.setSampling(otlp?.traces);
  }
}
