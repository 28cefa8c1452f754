/** Connects anomaly detection to the audit log, the configuration, the policy, freezes and notifications. */

import { hostOfPeer } from '../../../policy/names/peer-address.ts';
import { claimDimension } from '../../audit/query/dimensions.ts';
import { isHardware } from '../../base/hardware-kinds.ts';
import { statePath } from '../../common/state-files/names.ts';
import type { Caller } from '../../identity/caller.ts';
import { ORIGIN_ISSUER } from '../../identity/origin.ts';
import { COPIED_CREDENTIAL, SIGNALS, WRONG_NETWORK } from '../../incident/anomaly/signals.ts';
import { anomalyAlarms } from '../../incident/findings/alarms.ts';
import { freezeWorkload } from '../../incident/findings/freeze.ts';
import { AnomalyMonitor, loadDetectorCode, needsDetector } from '../../incident/findings/monitor.ts';
import { type FindingRecord, scopedKeyOf } from '../../incident/findings/records.ts';
import { WrongNetworkAlerts } from '../../incident/findings/wrong-networks.ts';
import { throttle } from '../../keyuse/enforcement/rate-limits/throttle.ts';
import { evidenceSources } from './evidence-sources.ts';
import type { Feature } from './feature.ts';
import type { BrokerComponents } from './parts.ts';

/** The claims of hardware evidence that describe the software. */
const MEASUREMENT = /^(?:pcr\d+|rtmr\d|mr\w+|measurement|host_data)$/;
/** Keeps a flood of findings from filling the queue that approvals share. Urgent findings have their own quota. */
const NOTIFICATIONS_PER_MINUTE = 30;

type Needs = Pick<
  BrokerComponents,
  | 'configuration'
  | 'signedLog'
  | 'policy'
  | 'freezes'
  | 'pagesAndEgress'
  | 'cluster'
  | 'renewal'
  | 'enforcement'
  | 'log'
>;

/** While detection is off, the monitor still keeps the findings and records the alerts of other features. */
export const ANOMALIES: Feature<Needs, Pick<BrokerComponents, 'anomalies' | 'wrongNetworks'>, 'anomalies'> = {
  async load({ anomalyDetection, cluster }) {
    if (needsDetector(anomalyDetection, cluster !== undefined)) await loadDetectorCode();
  },
  open(needs) {
    const { signedLog, policy, enforcement, log } = needs;
    const { audit } = signedLog;
    audit.worksFrom = (id, address) => policy.current.worksFrom(id, address, enforcement.clock.now());
    const monitor = openAnomalyMonitor(needs);
    return { anomalies: monitor, wrongNetworks: new WrongNetworkAlerts({ monitor, audit, log }) };
  },
  restored: ({ anomalies }) => anomalies.load(),
  alarms({ anomalies, configuration, carried }) {
    const found = anomalyAlarms(anomalies, configuration.current.anomalyDetection);
    return carried.untilChecked('anomalies', found, anomalies.isLoaded);
  },
  metrics: ({ anomalies }) => ({
    anomalies: () => {
      const open = Map.groupBy(anomalies.openFindings(), ({ signal }) => signal);
      return {
        open: [...SIGNALS, COPIED_CREDENTIAL, WRONG_NETWORK].map((signal) => [
          signal,
          open.get(signal)?.length ?? 0,
        ]),
        isStalled: anomalies.status().state === 'stalled',
      };
    },
  }),
  async close({ anomalies, wrongNetworks }) {
    await anomalies[Symbol.asyncDispose]();
    await wrongNetworks.settled();
  },
};

/**
 * Returns the check for a request that no single rule decides. It is true, and raises an alert, if the caller's rules
 * allow nothing from its address. Call it only for a valid caller whom nothing else stops.
 */
export function addressCheck(
  parts: Pick<BrokerComponents, 'policy' | 'enforcement' | 'wrongNetworks'>,
): (caller: Caller, operation: string) => boolean {
  const { policy, enforcement, wrongNetworks } = parts;
  return (caller, operation) => {
    const { id } = caller.identity.spiffeId;
    if (policy.current.worksFrom(id, hostOfPeer(caller.peer), enforcement.clock.now())) return false;
    wrongNetworks.report(caller, operation);
    return true;
  };
}

export function openAnomalyMonitor(parts: Needs): AnomalyMonitor {
  const { configuration, policy, freezes, pagesAndEgress, log } = parts;
  const { audit } = parts.signedLog;
  const charge = throttle(NOTIFICATIONS_PER_MINUTE, 60_000);

  async function notify(type: 'anomaly.finding' | 'anomaly.alert', record: FindingRecord): Promise<void> {
    const { id, signal, workload, frozen, leafIndex, text, alertReason = '' } = record;
    const isUrgent = frozen || signal === 'canary' || signal === COPIED_CREDENTIAL;
    if ((await charge(`${type} ${isUrgent}`)) > 0) return;
    const data = { finding: id, signal, workload, key: scopedKeyOf(record) ?? '', frozen, leafIndex };
    const isAlert = type === 'anomaly.alert';
    if (!isAlert) log('warn', 'an anomaly was detected', { ...data, frozen: String(frozen) });
    pagesAndEgress.enqueueNotification(
      type,
      { origin: audit.origin, text, ...data, ...(isAlert && { alertReason }) },
      (destination) => {
        monitor
          .delivered(record, destination)
          .catch((error: unknown) =>
            log('warn', 'cannot record a delivery', { finding: id, error: String(error) }),
          );
      },
    );
  }

  audit.isCanary = (key) => policy.current.isCanary(key);
  const monitor = new AnomalyMonitor({
    audit,
    snapshotFile: statePath(configuration.current.state, 'anomalies'),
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
    statementSources: () => configuration.current.attestation.statements.map(({ name }) => name),
    issuerOf: ({ workload, issuer }) =>
      parts.renewal.lines.isOptedIn(workload) ? withoutOrigin(issuer) : issuer,
    cluster: parts.cluster,
    freeze: (finding) => freezeWorkload(finding, policy.current, freezes, audit),
    onFinding: (record) => void notify('anomaly.finding', record),
    onAlert: (record) => void notify('anomaly.alert', record),
    now: Date.now,
    log,
  });
  return monitor;
}

/** A renewed certificate has an origin, which does not make its issuer a new one. */
function withoutOrigin(issuers: string): string {
  if (issuers === ORIGIN_ISSUER) return 'x509-svid';
  return issuers
    .split(' + ')
    .filter((issuer) => issuer !== ORIGIN_ISSUER)
    .join(' + ');
}
