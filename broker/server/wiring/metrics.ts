/** Connects each metric to its source in the broker. */

import { REFUSALS } from '../../api/gateway/protocol.ts';
import { droppedLogLines } from '../../common/fs/background-output.ts';
import type { MetricSources } from '../../common/telemetry/metric-table.ts';
import { Metrics } from '../../common/telemetry/metrics.ts';
import { startMetricsFile } from '../../common/telemetry/metrics-file.ts';
import { clientMetrics } from './client-metrics.ts';
import { clusterMetrics } from './cluster-metrics.ts';
import { featureMetrics } from './features.ts';
import { hostMetrics } from './host-metrics.ts';
import { keyMetrics } from './key-metrics.ts';
import { sendMetrics } from './metrics-export.ts';
import type { BrokerComponents } from './parts.ts';
import { policyMetrics } from './policy-metrics.ts';
import type { StatusReport } from './status-report.ts';
import { tokenMetrics } from './token-metrics.ts';

/** Also maintains the metrics file, if configured. Disposing of `opened` writes it a final time. */
export async function openMetrics(
  parts: BrokerComponents,
  report: StatusReport,
  opened: AsyncDisposableStack,
  { isSuccessor }: { readonly isSuccessor: boolean },
): Promise<Metrics> {
  const { configuration, log } = parts;
  const metrics = new Metrics({ ...sourcesOf(parts, report), isSuccessor });
  const onFailure = (error: unknown): void =>
    log('warn', 'the metrics cannot be written', { error: String(error) });
  const start = async () => {
    const { metricsFile: file, intervalMs } = configuration.current.telemetry;
    return file === undefined ? undefined : await startMetricsFile({ file, intervalMs, metrics, onFailure });
  };
  let written = start();
  // An upgrade holds requests meanwhile, and the first write checks every rule of the policy.
  if (!isSuccessor) await written;
  configuration.follow(
    ({ telemetry }) => [telemetry.metricsFile, telemetry.intervalMs],
    async () => {
      await (await written)?.close();
      written = start();
      await written;
    },
  );
  opened.defer(async () => (await written)?.close());
  opened.use(sendMetrics(parts, metrics));
  return metrics;
}

function sourcesOf(parts: BrokerComponents, report: StatusReport): Omit<MetricSources, 'isSuccessor'> {
  const { requests, refusedHandshakes } = parts;
  const host = hostMetrics(parts);
  const tokens = tokenMetrics(parts);
  const keys = keyMetrics(parts);
  const policy = policyMetrics(parts, report.alarms);
  const features = featureMetrics(parts);
  const cluster = clusterMetrics(parts);
  // Initialise these series so that the failure and overload ratios start at 0 instead of being absent.
  for (const outcome of ['OK', 'BUSY', 'INTERNAL']) requests.count('KeyUse.Sign', outcome, 0);
  return {
    ...host,
    ...tokens,
    ...keys,
    ...policy,
    ...features,
    ...cluster,
    ...clientMetrics(parts),
    alarms: () => report.alarms.recent(),
    cluster: report.cluster?.metrics.bind(report.cluster),
    droppedLogLines,
    requests: () => requests.all(),
    refusedHandshakes: () =>
      REFUSALS.map((reason) => [reason, refusedHandshakes.sinceStart.get(reason) ?? 0]),
    gateways: () => report.gatewayProcesses(),
    filesNotInForce: async () => ({
      ...(await policy.filesNotInForce()),
      ...(await host.filesNotInForce()),
      ...(await features.filesNotInForce()),
    }),
    problems: () => ({
      ...cluster.problems(),
      ...features.problems(),
      ...host.problems(),
      ...tokens.problems(),
      ...keys.problems(),
    }),
  };
}
