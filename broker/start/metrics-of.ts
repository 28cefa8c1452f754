/** Joins each metric to the part of the broker that it is read from. */

import { TOKEN_STATES } from '../../hsm-adapters/adapter.ts';
import { problemsOf } from '../noticing/warnings.ts';
import { shortages } from '../status/token-warnings.ts';
import { type Metrics, startMetrics } from '../telemetry/metrics.ts';
import type { Parts } from './parts.ts';

/** Follows `telemetry` of lastmile.yaml. Counters go on over a change; the histogram of durations begins again. */
export async function metricsOf(parts: Parts): Promise<Metrics> {
  let metrics = await start(parts);
  parts.configuration.follow(
    // The SDK would go on with the last values of a sink that is gone.
    ({ telemetry, audit }) => [telemetry, audit.sinks.map(({ name }) => name)],
    async () => {
      const old = metrics;
      metrics = undefined;
      await old?.close();
      metrics = await start(parts);
    },
  );
  return {
    took: (method, milliseconds) => metrics?.took(method, milliseconds),
    write: async () => await metrics?.write(),
    close: async () => await metrics?.close(),
  };
}

/** Undefined where lastmile.yaml names no file for them. */
async function start(parts: Parts): Promise<Metrics | undefined> {
  const { configuration, log, requests, refusedHandshakes, tokens, pool, signedLog, catalog, keys } = parts;
  const { metricsFile: file, intervalMs } = configuration.current.telemetry;
  if (file === undefined) return undefined;
  const { audit } = signedLog;
  return await startMetrics({
    file,
    intervalMs,
    onFailure: (error) => log('warn', 'the metrics cannot be written', { error: String(error) }),
    sources: {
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
    },
  });
}
