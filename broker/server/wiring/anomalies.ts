/** Connects anomaly detection to the audit log, the configuration, the policy, freezes and notifications. */

import { join } from 'node:path';
import { claimDimension } from '../../audit/query/dimensions.ts';
import { lastmile } from '../../common/command-hint.ts';
import { freezeWorkload } from '../../incident/findings/freeze.ts';
import { AnomalyMonitor } from '../../incident/findings/monitor.ts';
import { scopedKeyOf } from '../../incident/findings/records.ts';
import { isHardware } from '../../proto/hardware-kinds.ts';
import { evidenceSources } from './evidence-sources.ts';
import type { BrokerComponents } from './parts.ts';

/** The claims of hardware evidence that describe the software. */
const MEASUREMENT = /^(?:pcr\d+|rtmr\d|mr\w+)$/;
/** Keeps a flood of findings from filling the queue that approvals share. Freezes and canaries have their own quota. */
const NOTIFICATIONS_PER_MINUTE = 30;

export function openAnomalyMonitor(
  parts: Pick<
    BrokerComponents,
    'configuration' | 'signedLog' | 'policy' | 'freezes' | 'pagesAndCourier' | 'log'
  >,
): AnomalyMonitor {
  const { configuration, policy, freezes, pagesAndCourier, log } = parts;
  const { audit } = parts.signedLog;
  let sent = { minute: 0, urgent: 0, other: 0 };
  audit.isCanary = (key) => policy.current.isCanary(key);
  return new AnomalyMonitor({
    audit,
    snapshotFile: join(configuration.current.state, 'anomalies.snapshot'),
    settings: () => configuration.current.anomalyDetection,
    isCanary: audit.isCanary,
    pinsOf: (rule) => [
      ...policy.current.pinsOf(rule),
      ...configuration.current.attestation.hardware.flatMap((source) =>
        Object.entries(source.require).flatMap(([claim, values]) =>
          values.map((value) => `${source.name}:${claim}=${value}`),
        ),
      ),
    ],
    measurements: () =>
      evidenceSources(configuration.current)
        .filter(({ kind }) => isHardware(kind))
        .flatMap(({ issuer, claims }) =>
          [...claims].filter((name) => MEASUREMENT.test(name)).map((name) => claimDimension(issuer, name)),
        )
        .sort(),
    isClustered: configuration.current.cluster !== undefined,
    freeze: (finding) => freezeWorkload(finding, policy.current, freezes, audit),
    onFinding: (record) => {
      const { id, signal, workload, frozen, leafIndex } = record;
      const minute = Math.floor(performance.now() / 60_000);
      if (minute !== sent.minute) sent = { minute, urgent: 0, other: 0 };
      if (sent[frozen || signal === 'canary' ? 'urgent' : 'other']++ >= NOTIFICATIONS_PER_MINUTE) return;
      const data = { finding: id, signal, workload, key: scopedKeyOf(record) ?? '', frozen, leafIndex };
      log('warn', 'an anomaly was detected', { ...data, frozen: String(frozen) });
      pagesAndCourier.tell('anomaly.finding', { origin: audit.origin, text: record.text, ...data });
    },
    now: Date.now,
    log,
  });
}

/** Findings are warnings only: they change neither the broker's health nor the exit code of `status`. */
export function anomalyWarnings(monitor: AnomalyMonitor): string[] {
  const open = monitor.findings().filter(({ acknowledged }) => !acknowledged).length;
  const { state, problems } = monitor.status();
  return [
    ...(open > 0 ? [`open anomaly findings on this broker: ${open}; see ${lastmile`findings list`}`] : []),
    ...(state === 'stalled' ? problems.slice(0, 1) : []),
  ];
}
