/** Joins each metric to the part of the broker that it is read from. */

import { TOKEN_STATES } from '../../hsm-adapters/adapter.ts';
import { problemsOf } from '../noticing/warnings.ts';
import { shortages } from '../status/token-warnings.ts';
import type { MetricSources } from '../telemetry/metric-table.ts';
import { Metrics } from '../telemetry/metrics.ts';
import { startMetricsFile } from '../telemetry/metrics-file.ts';
import type { Parts } from './parts.ts';

/** The broker's metrics, and their file for as long as lastmile.yaml names one. `opened` writes that a last time. */
export async function metricsOf(parts: Parts, opened: AsyncDisposableStack): Promise<Metrics> {
  const { configuration, log } = parts;
  const metrics = new Metrics(sourcesOf(parts));
  const onFailure = (error: unknown): void =>
    log('warn', 'the metrics cannot be written', { error: String(error) });
  const start = async () => {
    const { metricsFile: file, intervalMs } = configuration.current.telemetry;
    return file === undefined ? undefined : await startMetricsFile({ file, intervalMs, metrics, onFailure });
  };
  let written = await start();
  configuration.follow(
    ({ telemetry }) => [telemetry.metricsFile, telemetry.intervalMs],
    async () => {
      const old = written;
      written = undefined;
      await old?.close();
      written = await start();
    },
  );
  opened.defer(() => written?.close());
  return metrics;
}

function sourcesOf(parts: Parts): MetricSources {
  const { requests, refusedHandshakes, tokens, pool, signedLog, catalog, keys } = parts;
  const { audit } = signedLog;
  return {
    requests: () => requests.all(),
    refusedHandshakes: () => refusedHandshakes.sinceStart,
    tokens: () =>
      tokens.all.map((token) => {
        const { serviceMs, errors } = pool.load(token);
        return {
          name: token.name,
          state: token.state,
          states: TOKEN_STATES,
          inFlight: token.inFlight,
          sessions: token.info?.sessions ?? 0,
          serviceSeconds: serviceMs / 1000,
          errors,
          restarts: token.worker?.restarts ?? 0,
        };
      }),
    log: () => ({
      entries: audit.size,
      signed: audit.status.checkpointSize,
      pruned: audit.reader.prunedBefore,
      isRetentionStuck: audit.retention.obstacle !== undefined,
      isWritable: audit.failure === undefined,
    }),
    witnessing: () => parts.witnessing.status(),
    isServing: () => parts.notServing().length === 0,
    sinks: () => parts.sinks.status(),
    heads: () => audit.heads.status,
    reconciliation: () => {
      const { reconciler } = parts.reconciling;
      return {
        findings: reconciler.accounts.flatMap(({ findings }) => findings).length,
        problems: problemsOf(reconciler).length,
      };
    },
    keys: () => shortages({ catalog, keys }),
    emergencyUses: () => parts.approvals.emergencyUses,
    publicationAnswers: () => parts.publication.answers,
  };
}
