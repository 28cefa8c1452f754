/** Describes the client certificates that are due for renewal or have expired. */

import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import type { Remedy } from '../../common/alarms/remedy.ts';
import { lastmile, lastmileLine } from '../../common/command-hint.ts';
import { fromNow } from '../../identity/x509/lifetime.ts';

interface DueClient {
  readonly id: string;
  readonly notAfter: number;
}

const SHOWN = 5;
const RENEW: Remedy = [
  { command: lastmileLine`status --certificates`, note: 'see which files go where' },
  {
    page: 'docs/guides/scheduled-jobs.md#when-a-certificate-is-due',
    note: 'renew the certificate, and let the client connect with the new one',
  },
];

/** Returns an alarm for each of the first clients, and one of each ID for the rest. */
export function dueClientAlarms(due: readonly DueClient[], now: number): Alarm[] {
  const shown = due.slice(0, SHOWN).map((client) => dueClientAlarm(client, now));
  const warning = `client certificates to renew: ${due.length} in all`;
  const rest = Array.from(
    Map.groupBy(due.slice(SHOWN), (client) => idOf(client, now)),
    ([id, clients]) =>
      alarm(id, {
        about: clients.map((client) => client.id),
        summary: `${warning}, including ${clients.length} more ${id === 'client-certificate-expired' ? 'past' : 'close to'} expiry`,
        remedy: RENEW,
        warning,
      }),
  );
  return [...shown, ...rest];
}

function idOf({ notAfter }: DueClient, now: number): Alarm['id'] {
  return notAfter < now ? 'client-certificate-expired' : 'client-certificate-expiring';
}

function dueClientAlarm(client: DueClient, now: number): Alarm {
  const { id, notAfter } = client;
  const summary = `the certificate of ${id} ${notAfter < now ? 'expired' : 'expires'} ${new Date(notAfter).toISOString()}, ${fromNow(notAfter, now)}`;
  return alarm(idOf(client, now), {
    about: [id],
    summary,
    remedy: [
      ...RENEW,
      {
        command: lastmileLine`ca dismiss ${id} --reason '…'`,
        when: 'no host uses this certificate any more',
      },
    ],
    warning: `${summary}: renew it (${lastmile`status --certificates`} says which files go where); this warning ends when the client connects with the new one`,
  });
}
