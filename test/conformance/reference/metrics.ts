/** Generates the metrics reference from the broker's Prometheus output for a sample of every metric. */

import { Metrics } from '../../../broker/common/telemetry/metrics.ts';
import { sources } from '../../fakes/metric-sources.ts';
import { code, table } from './markdown.ts';

export async function metricRows(): Promise<string[][]> {
  const metrics = new Metrics(sources);
  await metrics.collect();
  metrics.took('KeyUse.Sign', 3);
  return [...(await metrics.text()).matchAll(/^# HELP (lastmile_\w+) (.*)\n# TYPE \1 (\w+)\n\w+(.*) \S+$/gm)]
    .map(([, name, help, type, labels]) => [
      code(name),
      type,
      [...labels.matchAll(/(\w+)="/g)].map(([, label]) => code(label)).join(', '),
      help,
    ])
    .sort(([a], [b]) => (a < b ? -1 : 1));
}

export async function metricsPage(): Promise<string> {
  return `# Metrics

Counters restart at zero with the broker. No label names a workload or a key: that information is only in the audit log.
[Monitoring](../guides/monitoring.md) covers scraping, label values and alerts.

${table(['Metric', 'Type', 'Labels', 'Meaning'], await metricRows())}`;
}
