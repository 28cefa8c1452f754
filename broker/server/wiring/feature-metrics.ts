/** Supplies the metrics about optional features. */

import type { EgressProcessStatus } from '../../api/egress/parent/egress-supervisor.ts';
import type { MetricSources } from '../../common/telemetry/metric-table.ts';
import { COPIED_CREDENTIAL, SIGNALS } from '../../incident/anomaly/signals.ts';
import { problemsOf } from '../../incident/reconciliation/warnings.ts';
import type { BrokerComponents } from './parts.ts';

export function featureMetrics(parts: BrokerComponents) {
  const { pagesAndEgress } = parts;
  return {
    sinks: () => parts.sinks.status(),
    reconciliation: () => {
      const { reconciler } = parts.reconciling;
      return {
        findings: reconciler.accounts.flatMap(({ findings }) => findings).length,
        problems: problemsOf(reconciler).length,
      };
    },
    anomalies: () => {
      const open = parts.anomalies.findings().filter(({ acknowledged }) => !acknowledged);
      return {
        open: [...SIGNALS, COPIED_CREDENTIAL].map((signal) => [
          signal,
          open.filter((one) => one.signal === signal).length,
        ]),
        isStalled: parts.anomalies.status().state === 'stalled',
      };
    },
    otlp: () =>
      Object.entries(parts.telemetryExporter.queues).map(([signal, { counts }]) => ({ signal, ...counts })),
    publicationAnswers: () => parts.publication.answers,
    courier: () => {
      const { queued = 0, untaken = 0, lost = 0 } = pagesAndEgress.egress?.status() ?? {};
      return { queued: queued + untaken, lost };
    },
    filesNotInForce: async () => ({ courier: pagesAndEgress.egressReloader.refusals().length > 0 }),
    problems: () => ({
      courier: egressProblems(pagesAndEgress.egress?.status()),
      publication: parts.publication.warnings().length,
    }),
  } satisfies Partial<MetricSources>;
}

/** Excludes lost deliveries, whose warning lasts until a restart and which have their own counter. */
function egressProblems(status: EgressProcessStatus | undefined): number {
  return status === undefined ? 0 : Number(!status.isReady) + status.failing.length;
}
