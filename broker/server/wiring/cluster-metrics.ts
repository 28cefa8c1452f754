/** Supplies the metrics about the state and the clock. */

import type { MetricSources } from '../../common/telemetry/metric-table.ts';
import type { BrokerComponents } from './parts.ts';

export function clusterMetrics(parts: BrokerComponents) {
  const { clock } = parts.enforcement;
  return {
    isHistoryMissing: () => parts.history.isAlerting,
    clock,
    problems: () => ({ clock: parts.enforcement.warnings().length }),
  } satisfies Partial<MetricSources>;
}
