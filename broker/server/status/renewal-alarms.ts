/** Describes the lines of renewals that have stopped or expired, and a missing renewal CA. */

import { RENEWAL_CA_KEY } from '../../../policy/names/key-name.ts';
import { lastmileLine } from '../../base/command-hint.ts';
import type { Step } from '../../base/remedy.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import type { LineStatus } from '../../keyuse/renewal/line-monitor.ts';

const SHOWN = 5;
const REPAIR: Step = {
  page: 'docs/guides/renew-automatically.md#if-a-host-stops-renewing',
  note: "check the host's timer",
};
const START_AGAIN: Step = {
  page: 'docs/guides/renew-automatically.md#start-again',
  note: 'give the host a certificate for a new key',
};
const KINDS = [
  {
    state: 'expired',
    id: 'renewal-expired',
    hosts: 'whose renewed certificates have expired',
    step: START_AGAIN,
  },
  { state: 'stopped', id: 'renewal-stopped', hosts: 'that have stopped renewing', step: REPAIR },
] as const;

/** @param isOnTokens true if the tokens have a key of that name, which may have signed the hosts' certificates */
export function missingCaAlarm(isOnTokens = false): Alarm {
  const summary = 'no certificate can be renewed without the renewal CA';
  const command = lastmileLine`keys create ${RENEWAL_CA_KEY} --purpose sign --algorithm ES256`;
  const about = [RENEWAL_CA_KEY];
  if (!isOnTokens) return alarm('renewal-ca-missing', { about, summary, remedy: [{ command }] });
  return alarm('renewal-ca-missing', {
    about,
    summary: `${summary}, which only the tokens have: the certificates that it signed are not trusted`,
    remedy: [
      {
        command: lastmileLine`keys unknown ${RENEWAL_CA_KEY} --adopt --reason '…'`,
        when: 'this broker created it, and its data was restored or reverted since',
      },
      {
        command: lastmileLine`keys unknown ${RENEWAL_CA_KEY} --dismiss --reason '…'`,
        when: "it is another broker's",
      },
    ],
  });
}

/** Returns an alarm for each of the first lines in a state, and one for the rest. */
export function lineAlarms(failing: readonly LineStatus[]): Alarm[] {
  return KINDS.flatMap(({ state, id, hosts, step }) => {
    const lines = failing.filter((line) => line.state === state);
    const shown = lines.slice(0, SHOWN).map(lineAlarm);
    if (lines.length <= SHOWN) return shown;
    const rest = alarm(id, {
      about: lines.slice(SHOWN).flatMap(({ workload, firstKey }) => [workload, firstKey]),
      summary: `hosts ${hosts}: ${lines.length} in all`,
      remedy: [{ command: lastmileLine`status --certificates`, note: 'list them with their commands' }, step],
    });
    return [...shown, rest];
  });
}

export function lineAlarm({ workload, firstKey, state, notAfter, mayBeLater }: LineStatus): Alarm {
  const about = [workload, firstKey];
  const stopped = `a host of ${workload} has stopped renewing`;
  const expiry = `${new Date(notAfter).toISOString()}${mayBeLater ? ' or later' : ''}`;
  const freeze = lastmileLine`freeze credential ${firstKey} --reason '…'`;
  const dismiss = lastmileLine`ca dismiss ${firstKey} --reason '…'`;
  const otherwise = [
    { command: freeze, when: 'the host is gone, or has another certificate' },
    { command: dismiss, when: 'the host is out of service on purpose' },
  ];
  if (state === 'stopped') {
    const summary = `${stopped}, and its certificate expires ${expiry}`;
    return alarm('renewal-stopped', { about, summary, remedy: [REPAIR, ...otherwise] });
  }
  const summary = `${stopped}, and its certificate expired ${expiry}`;
  const reissue = {
    command: lastmileLine`ca renew ${workload} --new-key`,
    when: "its files came from this instance's client profile",
    note: 'issue the files to copy',
  };
  return alarm('renewal-expired', {
    about,
    summary,
    remedy: [START_AGAIN, reissue, ...otherwise],
  });
}
