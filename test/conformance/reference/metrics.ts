/** Generates the metrics reference from the broker's Prometheus output for a sample of every metric. */

import { Metrics } from '../../../broker/common/telemetry/metrics.ts';
import { sources } from '../../fakes/monitoring/metric-sources.ts';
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

const LABELS = `## Labels

Callers cannot choose label values, so the number of time series depends only on your configuration.

| Label | Values |
| --- | --- |
| \`method\` | An API method. Each \`KeyUse.SignStream\` message counts as a request |
| \`id\`, \`severity\` | An [alarm](alarms.md) and its severity |
| \`member\` | The origin of a cluster member |
| \`outcome\` | \`OK\` or an [error reason](errors.md) |
| \`source\` | The [setting or group](../runbooks/alerts.md#a-certificate-is-about-to-expire) that a certificate belongs to |
| \`file\` | The kind of [file that is not applied](../runbooks/alerts.md#a-changed-file-is-not-applied) |
| \`part\` | A part of the broker, such as \`courier\` (the egress process), \`identity\`, \`log-key\`, \`publication\`, \`rotation-plans\` or \`clock\` |
| \`error\` | A PKCS#11 return code or reason. Rejected ciphertexts are not counted, to avoid a decryption oracle |
| \`directory\` | \`log\` or \`state\`. A directory's metrics are omitted if its disk takes over a second to respond |

The \`lastmile_cluster_*\` metrics report an unknown age as \`+Inf\`.`;

export async function metricsPage(): Promise<string> {
  return `# Metrics

Counters restart at zero with the broker. No label names a workload or a key: that information is only in the audit log.
[Monitoring](../guides/monitoring.md) covers scraping and alerts, and [Labels](#labels) lists the label values.

${table(['Metric', 'Type', 'Labels', 'Meaning'], await metricRows()).trimEnd()}

${LABELS}
`;
}
