/** Implements `--trace`, which starts an OpenTelemetry trace for the command's request. */

import { setTimeout as delay } from 'node:timers/promises';
import type { ConnectOptions } from '../../client/transport/transport.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import type { CliContext } from './context.ts';
import { write } from './output.ts';

/** Exports spans as `OTEL_*` specifies. A failed export does not fail the command, as the key has already been used. */
export async function inTrace<T>(
  context: CliContext,
  name: string,
  timeoutMs: number,
  use: (more: Pick<ConnectOptions, 'openTelemetry'>) => Promise<T>,
): Promise<T> {
  const [{ NodeSDK }, openTelemetry] = await Promise.all([
    import('@opentelemetry/sdk-node'),
    import('@opentelemetry/api'),
  ]);
  // Disable resource detection, which would export the process arguments and so the key name.
  const sdk = new NodeSDK({
    serviceName: 'lastmile-cli',
    autoDetectResources: false,
    metricReaders: [],
    logRecordProcessors: [],
  });
  sdk.start();
  return await openTelemetry.trace.getTracer('lastmile').startActiveSpan(name, async (span) => {
    if (!span.isRecording())
      throw new CliError(EXIT.usage, '--trace would have no effect: the environment disables tracing', {
        advice: 'unset OTEL_SDK_DISABLED, OTEL_TRACES_EXPORTER and OTEL_TRACES_SAMPLER',
      });
    try {
      return await use({ openTelemetry });
    } finally {
      span.end();
      await write(context.stderr, `trace ${span.spanContext().traceId}\n`);
      // The exporter's own timeout starts only once it has connected.
      const failure = await Promise.race([
        sdk.shutdown().catch((error: NodeJS.ErrnoException) => error.code ?? error.name),
        delay(timeoutMs, 'no answer within --timeout', { ref: false }),
      ]);
      if (failure !== undefined) {
        const advice = 'set OTEL_EXPORTER_OTLP_ENDPOINT to the collector';
        await write(context.stderr, `could not export this command's spans: ${failure}; ${advice}\n`);
      }
    }
  });
}
