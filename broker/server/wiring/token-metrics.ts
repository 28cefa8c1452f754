/** Supplies the metrics about tokens and the replicas on them. */

import { TOKEN_STATES } from '../../../hsm-adapters/adapter.ts';
import type { MetricSources } from '../../common/telemetry/metric-table.ts';
import { logKeyAlarms } from '../status/log-key.ts';
import { countMarks } from '../status/mark-alarms.ts';
import { countReplicaShortages, failedVersions } from '../status/replica-alarms.ts';
import type { BrokerComponents } from './parts.ts';

export function tokenMetrics(parts: BrokerComponents) {
  const { config, tokens, pool, catalog, keys } = parts;
  return {
    tokens: () =>
      tokens.all.map((token) => {
        const { serviceMs, errors, marks } = pool.load(token);
        return {
          name: token.name,
          state: token.state,
          states: TOKEN_STATES,
          inFlight: token.inFlight,
          sessions: token.info?.sessions ?? 0,
          serviceSeconds: serviceMs / 1000,
          errors,
          marks: [
            ...countMarks(marks),
            ['pass the self-test', failedVersions(token, { catalog, keys }).length] as const,
          ],
          restarts: token.restarts ?? 0,
        };
      }),
    keys: () => countReplicaShortages({ catalog, keys, pool }),
    queued: () => pool.waiting,
    unknownKeyVersions: () =>
      [...parts.unknownVersions.alerts().values()].reduce((sum, { size }) => sum + size, 0),
    problems: () => ({ 'log-key': logKeyAlarms(config.audit.key, { catalog, keys }).length }),
  } satisfies Partial<MetricSources>;
}
