/** Supplies the metrics about the state and the clock. */

import type { MetricSources } from '../../common/telemetry/metric-table.ts';
import type { BrokerComponents } from './parts.ts';

export function clusterMetrics(parts: BrokerComponents) {
  const { clock } = parts.enforcement;
  return {
    isHistoryMissing: () => parts.history.isAlerting,
    clock,
    // Unseen time has its own metric.
    problems: () => ({ clock: clock.alarms().filter(({ id }) => id !== 'clock-unseen-time').length }),
  } satisfies Partial<MetricSources>;
}
