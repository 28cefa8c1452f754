/** Lists the certificates that this broker depends on or has seen in use, and that someone must replace soon. */

import { lastmile } from '../../base/command-hint.ts';
import { alarmText } from '../../common/alarms/alarm.ts';
import { isOverdue, isShortLived, OVERDUE_FRACTION } from '../../identity/x509/lifetime.ts';
import type { DueCertificate__Output as DueCertificate } from '../../proto/gen/lastmile/v1/DueCertificate.ts';
import { issuerRemainingRatio, issuerValidityPeriods, issuerWarnings } from '../policy/issuer-validity.ts';
import { lineAlarm } from '../status/renewal-alarms.ts';
import type { BrokerComponents } from './parts.ts';

/** The list is a part of every status response, which has a size limit. */
const MAX_OF_A_KIND = 1000;

export function dueCertificates(parts: BrokerComponents): { due: DueCertificate[]; omitted: number } {
  const kinds = [dueFiles(parts), dueClients(parts), dueIssuers(parts), dueRenewals(parts)];
  const due = kinds.flatMap((ofKind) => ofKind.slice(0, MAX_OF_A_KIND));
  return { due, omitted: kinds.flat().length - due.length };
}

function dueFiles({ tls }: BrokerComponents): DueCertificate[] {
  const now = Date.now();
  return (
    tls
      .expiries()
      .filter((one) => isOverdue(one, now))
      // SPIRE uses each root until shortly before it expires.
      .filter((one) => !isShortLived(one) || one.notAfter < now)
      .map(({ key, path, what, consequence, notAfter }) => ({
        kind: 'file',
        name: key,
        file: path,
        notAfterMs: notAfter,
        advice: `replace ${what} in ${path} on the broker's host: ${consequence}`,
      }))
  );
}

function dueClients({ clientCertificates }: BrokerComponents): DueCertificate[] {
  return clientCertificates.due().map(({ id, notAfter }) => ({
    kind: 'client',
    name: id,
    file: '',
    notAfterMs: notAfter,
    advice: `get a new certificate from its issuer (with the bootstrap CA, ${lastmile`ca issue ${id} --out NEW.pem`}), and install it and its key on the client's host, as the \`certificate\` and \`key\` of its profile`,
  }));
}

function dueIssuers({ policy, catalog, config, enforcement }: BrokerComponents): DueCertificate[] {
  const now = enforcement.clock.now();
  return policy.current.certificateProfiles
    .filter((profile) => (issuerRemainingRatio(profile, catalog, now) ?? 1) < OVERDUE_FRACTION)
    .map((profile) => ({
      kind: 'issuer',
      name: `certificateProfiles[${profile.id}].issuer`,
      file: config.policy,
      notAfterMs: Math.max(0, ...issuerValidityPeriods(profile, now).map(({ notAfter }) => notAfter)),
      advice: `${config.policy}: ${issuerWarnings(profile, now).join('; ')}`,
    }));
}

function dueRenewals({ renewal }: BrokerComponents): DueCertificate[] {
  return renewal.monitor.failing().map((line) => ({
    kind: 'renewal',
    name: line.workload,
    file: '',
    notAfterMs: line.notAfter,
    advice: alarmText(lineAlarm(line)),
  }));
}
