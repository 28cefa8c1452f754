/** `--trace`: the command as an application with OpenTelemetry's SDK, so that its request is the beginning of a trace. */

import type { ConnectOptions } from '../../client/transport/transport.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import type { CliContext } from './context.ts';
import { write } from './output.ts';

/**
 * Runs `use` within one span, names the trace on standard error, and sends the command's own spans where the `OTEL_*`
 * variables say. That they could not be sent is said, and changes nothing else: the key has been used by then.
 *
 * @param use gets what its client needs to take part
 */
export async function inTrace<T>(
  context: CliContext,
  name: string,
  use: (more: Pick<ConnectOptions, 'openTelemetry'>) => Promise<T>,
): Promise<T> {
  const [{ NodeSDK }, openTelemetry] = await Promise.all([
    import('@opentelemetry/sdk-node'),
    import('@opentelemetry/api'),
  ]);
  // Nothing is detected: the arguments of the process name a key.
  const sdk = new NodeSDK({
    serviceName: 'lastmile-cli',
    autoDetectResources: false,
    metricReaders: [],
    logRecordProcessors: [],
  });
  sdk.start();
  return await openTelemetry.trace.getTracer('lastmile').startActiveSpan(name, async (span) => {
    if (!span.isRecording())
      throw new CliError(EXIT.usage, '--trace would change nothing: the environment turns tracing off', {
        advice: 'unset OTEL_SDK_DISABLED, OTEL_TRACES_EXPORTER and OTEL_TRACES_SAMPLER',
      });
    try {
      return await use({ openTelemetry });
    } finally {
      span.end();
      await write(context.stderr, `trace ${span.spanContext().traceId}\n`);
      await sdk
        .shutdown()
        .catch((error: NodeJS.ErrnoException) =>
          write(
            context.stderr,
            `this command's own spans were not sent: ${error.code ?? error.name}; name the collector in OTEL_EXPORTER_OTLP_ENDPOINT\n`,
          ),
        );
    }
  });
}
