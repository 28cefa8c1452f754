/** Describes the client certificates that are due for renewal or have expired. */

import { lastmileLine } from '../../base/command-hint.ts';
import type { Remedy } from '../../base/remedy.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import { SUSPECTS } from '../../common/alarms/causes.ts';
import { fromNow, isInLastTenth, type Lifetime } from '../../identity/x509/lifetime.ts';
import { listed } from './listed.ts';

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
  const rest = Array.from(
    Map.groupBy(due.slice(SHOWN), (client) => idOf(client, now)),
    ([id, clients]) =>
      alarm(id, {
        about: clients.map((client) => client.id),
        summary: `client certificates to renew: ${due.length} in all, including ${clients.length} more ${id === 'client-certificate-expired' ? 'past' : 'close to'} expiry`,
        remedy: RENEW,
      }),
  );
  return [...shown, ...rest];
}

/** Makes the alarm about a due certificate critical shortly before its client is locked out. */
export function aboutToExpireAlarms(due: readonly (DueClient & Lifetime)[], now: number): Alarm[] {
  const ending = due.filter((one) => now <= one.notAfter && isInLastTenth(one, now));
  const about = [...new Set(ending.map(({ id }) => id))];
  if (about.length === 0) return [];
  const summary = `less than a tenth of the certificate's lifetime is left for: ${listed(about)}`;
  return [alarm('client-certificate-about-to-expire', { about, summary, remedy: RENEW })];
}

/** Puts the clients whose chains ended with a root under that root's alarm. `rootEnds` are the roots' `notAfter`. */
export function underExpiredRoots(
  alarms: readonly Alarm[],
  due: readonly DueClient[],
  rootEnds: readonly number[],
): Alarm[] {
  const ended = new Set(due.filter(({ notAfter }) => rootEnds.includes(notAfter)).map(({ id }) => id));
  return alarms.map((one) => {
    const isEffect = one.id === 'client-certificate-expired' && one.about.every((id) => ended.has(id));
    return isEffect ? { ...one, follows: [SUSPECTS.rootInvalid] } : one;
  });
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
  });
}
