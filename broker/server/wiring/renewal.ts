/** Connects certificate renewal to the router, findings and `status`. */

import { hasPolicyAccess } from '../../../policy/decide/has-access.ts';
import { RENEWAL_CA_KEY } from '../../../policy/names/key-name.ts';
import type { RenewalHandler } from '../../api/wire/handler.ts';
import { methodCodec } from '../../api/wire/messages.ts';
import { lastmile } from '../../base/command-hint.ts';
import type { Alarm } from '../../common/alarms/alarm.ts';
import { optionalCode } from '../../common/optional-code.ts';
import type { ScheduleClock } from '../../common/schedule-clock.ts';
import { callerFields } from '../../identity/caller-facts.ts';
import { COPIED_CREDENTIAL } from '../../incident/anomaly/signals.ts';
import { LifetimeHistory } from '../../keyuse/renewal/lifetime-history.ts';
import { LineMonitor } from '../../keyuse/renewal/line-monitor.ts';
import { type Copy, RenewalLines, type RenewalSettings } from '../../keyuse/renewal/lines.ts';
import { requireOptedIn, requireValidCaller } from '../../keyuse/renewal/opt-in.ts';
import type { Renewals } from '../../keyuse/renewal/renewals.ts';
import { Successors } from '../../keyuse/renewal/successors.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { lineAlarms, missingCaAlarm } from '../status/renewal-alarms.ts';
import { addressCheck } from './anomalies.ts';
import { hasRole } from './attestation.ts';
import type { Feature } from './feature.ts';
import type { BrokerComponents } from './parts.ts';

const SIGNS: Readonly<Record<Copy['sign'], string>> = {
  'second-key': 'Asked to renew a certificate for a second key',
  superseded: 'Used a certificate that a renewal had superseded',
};

interface Needs
  extends Pick<BrokerComponents, 'configuration' | 'catalog' | 'freezes' | 'policy' | 'tls' | 'log'> {
  readonly store: StateStore;
  readonly clock: ScheduleClock;
}

const loadIssuingCode = optionalCode('certificate renewal', () => import('../../keyuse/renewal/renewals.ts'));

const isOn = ({ workloads }: RenewalSettings): boolean => workloads.length > 0;

/** Only issuing is optional. The checks of renewed certificates always run. */
export const RENEWAL: Feature<Needs, Pick<BrokerComponents, 'renewal'>> = {
  async load({ renewal }) {
    if (isOn(renewal)) await loadIssuingCode();
  },
  open: openRenewal,
  alarms: renewalAlarms,
  // Its series is one source of the certificate metrics, in client-metrics.ts.
  metrics: () => ({}),
  async close({ renewal: { lines, monitor, lifetimes } }) {
    lines[Symbol.dispose]();
    await monitor.close();
    await lifetimes.close();
  },
};

async function openRenewal(needs: Needs): Promise<Pick<BrokerComponents, 'renewal'>> {
  const { configuration, store, clock, policy, freezes, log } = needs;
  const settings = (): RenewalSettings => configuration.current.renewal;
  const lifetimes = await LifetimeHistory.open(configuration.current.state, log);
  function recordLifetime(renewal: RenewalSettings): void {
    if (isOn(renewal)) lifetimes.record(renewal.lifetimeMs, Math.floor(clock.now()));
  }
  recordLifetime(settings());
  configuration.follow(({ renewal }) => renewal, recordLifetime);

  const successors = new Successors(store, clock, () => settings().lifetimeMs);
  const lines = new RenewalLines({ ...needs, settings, successors });
  const hasAccess = (id: string): boolean => hasPolicyAccess(policy.current, id, clock.now());
  const monitor = new LineMonitor({ ...needs, settings, successors, lifetimes, hasAccess });
  freezes.onFreeze(() => monitor.pruneDismissals());
  return { renewal: { lines, successors, monitor, lifetimes } };
}

function renewalAlarms({ configuration, catalog, renewal, unknownVersions }: BrokerComponents): Alarm[] {
  if (!isOn(configuration.current.renewal)) return [];
  const ofLines = lineAlarms(renewal.monitor.failing());
  if (catalog.versions(RENEWAL_CA_KEY).length > 0) return ofLines;
  return [missingCaAlarm(unknownVersions.known(RENEWAL_CA_KEY).length > 0), ...ofLines];
}

export function renewalHandler(parts: BrokerComponents): RenewalHandler {
  const codec = methodCodec('Attestation', 'RenewCertificate');
  let renewals: Renewals | undefined;
  return async (connected, call, payload) => {
    const request = codec.decode(payload);
    if (renewals === undefined) {
      // No caller can make a broker load the code while renewal is off.
      requireValidCaller(parts.keyUse.callerValidator, connected);
      requireOptedIn(parts.configuration.current.renewal, connected.identity.spiffeId.id);
      const code = await loadIssuingCode();
      renewals ??= new code.Renewals(issuingOptions(parts));
    }
    const response = await renewals.renew(connected, request, call);
    parts.renewal.monitor.pruneDismissals();
    return codec.encode(response);
  };
}

function issuingOptions(parts: BrokerComponents): ConstructorParameters<typeof Renewals>[0] {
  const { configuration, keyUse, policy, freezes, catalog, tls } = parts;
  const now = (): number => parts.enforcement.clock.now();
  return {
    ...parts.renewal,
    settings: () => configuration.current.renewal,
    callerValidator: keyUse.callerValidator,
    signing: keyUse.ownSigning,
    audit: parts.signedLog.audit,
    hasAccess: (id) => hasPolicyAccess(policy.current, id, now()),
    hasRole: (id) => hasRole(policy.current, id),
    stopsAtAddress: addressCheck(parts),
    generation: () => parts.manifest.current,
    freezes,
    catalog,
    tls,
    now,
  };
}

/** Keeps one alert open for each copied line. If it cannot be recorded, the copy's next use tries again. */
export function alertOnCopies(parts: BrokerComponents): void {
  const underWay = new Set<string>();
  parts.renewal.lines.onCopy = (copy) => {
    const { workload, firstKey } = copy;
    if (underWay.has(firstKey)) return;
    underWay.add(firstKey);
    void raiseAlert(parts, copy)
      .catch((error: unknown) =>
        parts.log('error', 'cannot record a copied certificate', { workload, error: String(error) }),
      )
      .finally(() => underWay.delete(firstKey));
  };
}

async function raiseAlert({ anomalies, signedLog }: BrokerComponents, copy: Copy): Promise<void> {
  const { caller, sign, workload, firstKey } = copy;
  // After a start, this loads the earlier findings.
  await anomalies.check();
  const open = anomalies
    .findings()
    .filter(({ signal, acknowledged }) => signal === COPIED_CREDENTIAL && !acknowledged);
  if (open.some((one) => one.workload === workload && one.text.includes(firstKey))) return;
  const { credential, credentialKey, peer } = callerFields(caller);
  const { leafIndex } = await signedLog.audit.append({
    kind: 'log',
    subject: 'lastmile',
    operation: 'renewal.copy',
    decision: 'allow',
    detail: { workload, sign, firstKey, credential, credentialKey: credentialKey ?? '', peer },
  });
  const text = [
    `${SIGNS[sign]}, from ${peer}. Two parties hold this host's credentials, and either may be the owner.`,
    `Stop both with ${lastmile`freeze credential ${firstKey} --reason '…'`}.`,
    `Close the leak, run ${lastmile`ca issue ${workload} --out FILE`} once for each host that shared them, and install each new certificate and key.`,
    'Then acknowledge this finding.',
  ].join(' ');
  await anomalies.raiseAlert(
    { signal: COPIED_CREDENTIAL, workload, text, alertReason: 'a copied certificate' },
    leafIndex,
  );
}
