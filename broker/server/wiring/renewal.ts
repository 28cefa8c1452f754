/** Connects certificate renewal to the router, findings and `status`. */

import { hasPolicyAccess } from '../../../policy/decide/has-access.ts';
import { RENEWAL_CA_KEY } from '../../../policy/names/key-name.ts';
import type { RenewalHandler } from '../../api/wire/handler.ts';
import { methodCodec } from '../../api/wire/messages.ts';
import { lastmile } from '../../common/command-hint.ts';
import { callerFields } from '../../identity/caller-facts.ts';
import { COPIED_CREDENTIAL } from '../../incident/anomaly/signals.ts';
import type { Copy } from '../../keyuse/renewal/lines.ts';
import { Renewals } from '../../keyuse/renewal/renewals.ts';
import type { DueCertificate__Output as DueCertificate } from '../../proto/gen/lastmile/v1/DueCertificate.ts';
import { hasRole } from './attestation.ts';
import type { BrokerComponents } from './parts.ts';

const SHOWN = 5;
const SIGNS: Readonly<Record<Copy['sign'], string>> = {
  'second-key': 'Asked to renew a certificate for a second key',
  superseded: 'Used a certificate that a renewal had superseded',
};

export function renewalHandler(parts: BrokerComponents): RenewalHandler {
  const { configuration, keyUse, policy, freezes, catalog, tls } = parts;
  const now = (): number => parts.enforcement.clock.now();
  const renewals = new Renewals({
    ...parts.renewal,
    settings: () => configuration.current.renewal,
    callerValidator: keyUse.callerValidator,
    signing: keyUse.ownSigning,
    audit: parts.signedLog.audit,
    hasAccess: (id) => hasPolicyAccess(policy.current, id, now()),
    hasRole: (id) => hasRole(policy.current, id),
    generation: () => parts.manifest.current,
    freezes,
    catalog,
    tls,
    now,
  });
  const codec = methodCodec('Attestation', 'RenewCertificate');
  return async (connected, call, payload) =>
    codec.encode(await renewals.renew(connected, codec.decode(payload), call));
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

export function stoppedRenewals({ renewal, policy, enforcement }: BrokerComponents): DueCertificate[] {
  const overdue = renewal.lines
    .overdue()
    .filter(({ workload }) => hasPolicyAccess(policy.current, workload, enforcement.clock.now()));
  return overdue.map(({ workload, firstKey, notAfter }) => ({
    kind: 'renewal',
    name: workload,
    file: '',
    notAfterMs: notAfter,
    advice: `a host of ${workload} has stopped renewing, and its certificate expires ${new Date(notAfter).toISOString()}: check its timer; if the host is gone, run ${lastmile`freeze credential ${firstKey} --reason '…'`}`,
  }));
}

export function renewalWarnings(parts: BrokerComponents): string[] {
  const { configuration, catalog } = parts;
  if (configuration.current.renewal.workloads.length === 0) return [];
  if (catalog.versions(RENEWAL_CA_KEY).length === 0) {
    return [
      `no certificate can be renewed without the renewal CA: run ${lastmile`keys create ${RENEWAL_CA_KEY} --purpose sign --algorithm ES256`}`,
    ];
  }
  const overdue = stoppedRenewals(parts);
  const warnings = overdue.slice(0, SHOWN).map(({ advice }) => advice);
  if (overdue.length > SHOWN) warnings.push(`hosts that have stopped renewing: ${overdue.length} in all`);
  return warnings;
}
