/** Warns about bearer tokens and credentials that were presented by a party other than their holder. */

import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import { lastmile, lastmileLine } from '../../common/command-hint.ts';
import type { RequestCounter } from '../../common/telemetry/request-counter.ts';

const DESCRIPTIONS = {
  EVIDENCE_REPLAYED: 'a bearer token was presented with a second key',
  CREDENTIAL_WRONG_HOLDER: 'a credential was presented with another certificate',
};

/** Counts since startup. The request counters stay exact even when the audit log only summarises a flood. */
export function wrongHolders(requests: RequestCounter): Readonly<Record<string, number>> {
  // A copied certificate raises its own finding, which an operator can acknowledge.
  const counts = [...requests.all()].filter(({ method }) => method !== 'Attestation.RenewCertificate');
  const timesOf = (reason: string): number =>
    counts.reduce((sum, { outcome, count }) => sum + (outcome === reason ? count : 0), 0);
  return Object.fromEntries(Object.keys(DESCRIPTIONS).map((reason) => [reason, timesOf(reason)]));
}

export function wrongHolderAlarms(requests: RequestCounter): Alarm[] {
  const counts = wrongHolders(requests);
  return Object.entries(DESCRIPTIONS).flatMap(([reason, what]) => {
    const times = counts[reason];
    if (times === 0) return [];
    const summary = `${what} and refused (${reason}, ${times} since the start): it was stolen, or its workload changed keys`;
    return alarm('credential-wrong-holder', {
      summary,
      remedy: [
        { command: lastmileLine`audit query --decision deny`, note: 'see whose it was' },
        { page: 'docs/runbooks/workload-compromised.md', when: 'the workload has not changed keys' },
        {
          page: 'docs/runbooks/alerts.md#restart-the-broker',
          when: 'each refusal is explained or contained',
          note: 'reset the count',
        },
      ],
      warning: `${summary}; see ${lastmile`audit query --decision deny`}`,
    });
  });
}
