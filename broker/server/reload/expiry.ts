/** Tracks the expiry of certificates and trust roots, and warns as it approaches. */

import { createHash, type X509Certificate } from 'node:crypto';
import { lastmileLine } from '../../base/command-hint.ts';
import type { Remedy } from '../../base/remedy.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import type { ConfiguredPath } from '../../common/config/paths.ts';
import type { Log } from '../../common/telemetry/log.ts';
import {
  expiryWarningLevel,
  fromNow,
  isInLastTenth,
  isOverdue,
  isShortLived,
  type Lifetime,
  validityStage,
} from '../../identity/x509/lifetime.ts';
import type { TrustBundle } from '../../identity/x509/trust-bundle.ts';
import { REPLACE_FILE } from './trust-alarms.ts';

const REPLACE = 'replace it, no restart is needed';

export interface CertificateExpiry extends Lifetime {
  /** The key in lastmile.yaml that configures it. */
  readonly key: string;
  readonly path: string;
  readonly what: string;
  readonly isRoot?: true;
  /** The effect of its expiry, for use in warnings. */
  readonly consequence: string;
}

export function certificateExpiry(
  { key, path }: Pick<ConfiguredPath, 'key' | 'path'>,
  { notBefore, notAfter }: Lifetime,
  consequence: string,
): CertificateExpiry {
  return { key, path, what: 'the certificate', consequence, notBefore, notAfter };
}

/**
 * Returns the root that expires last, and any that connections or refused workloads depend on; others expire silently.
 * @param connections counts the connections that depend on a root, given the hex SHA-256 of its DER
 * @param lockedOut counts the workloads that are refused because of a root's dates
 */
export function rootExpiries(
  { key, path }: Pick<ConfiguredPath, 'key' | 'path'>,
  { roots }: TrustBundle,
  connections: (authority: string) => number,
  lockedOut: (authority: string) => number = () => 0,
): readonly CertificateExpiry[] {
  const latest = Math.max(...roots.map(expiryOf));
  return roots.flatMap((root) => {
    const authority = createHash('sha256').update(root.raw).digest('hex');
    const count = connections(authority);
    const refused = lockedOut(authority);
    const isLast = expiryOf(root) === latest;
    if (!isLast && count + refused === 0) return [];
    // Node leaves `subject` undefined if the certificate's name is empty.
    return {
      key,
      path,
      isRoot: true,
      what: `the root ${(root.subject ?? '').replaceAll('\n', ', ').slice(0, 200)}`,
      consequence: `${dependents(count, refused)} on it${isLast ? ', and no other root of the bundle lasts longer' : ''}`,
      notBefore: root.validFromDate.getTime(),
      notAfter: expiryOf(root),
    };
  });
}

function dependents(connections: number, refused: number): string {
  if (refused > 0) {
    return refused === 1 ? '1 refused workload depends' : `${refused} refused workloads depend`;
  }
  return connections === 1 ? '1 open connection depends' : `${connections} open connections depend`;
}

/** Returns undefined while more than a third of the lifetime remains. */
export function expiryAlarm(ending: CertificateExpiry, now: number): Alarm | undefined {
  const { key, path, what, consequence, notBefore, notAfter } = ending;
  const stage = validityStage(ending, now);
  if (stage === 'good') return undefined;
  const place = ending.isRoot && 'a trust root';
  if (stage === 'not-yet') {
    const summary = `${key}: ${what} is not valid yet (${path})`;
    return alarm('tls-certificate-not-yet-valid', {
      about: [key],
      place,
      summary,
      remedy: [{ page: 'docs/runbooks/wrong-clock.md', note: 'compare the clocks' }, { untilMs: notBefore }],
    });
  }
  const when = `${formatExpiry(notAfter)}, ${fromNow(notAfter, now)}`;
  const summary = `${key}: ${what} ${stage === 'ended' ? 'expired' : 'expires'} ${when} (${path}): ${consequence}`;
  return alarm(stage === 'ended' ? 'tls-certificate-expired' : urgencyOf(ending, now), {
    about: [key],
    place,
    summary,
    remedy: replacementOf(ending),
  });
}

function urgencyOf(ending: CertificateExpiry, now: number): Alarm['id'] {
  const { isRoot } = ending;
  if (!isOverdue(ending, now)) return 'tls-certificate-renewable';
  // SPIRE uses each root until shortly before it expires.
  if (isRoot && isShortLived(ending)) return 'tls-certificate-renewable';
  if (isInLastTenth(ending, now)) return 'tls-certificate-about-to-expire';
  return 'tls-certificate-expiring';
}

function replacementOf({ key }: CertificateExpiry): Remedy {
  const replace = { page: REPLACE_FILE, note: REPLACE } as const;
  switch (key) {
    case 'workload_api':
      return [{ setting: key, note: 'make the SPIRE agent that this names renew it, no restart is needed' }];
    case 'broker.certificate':
      return [{ command: lastmileLine`ca renew`, when: 'the bootstrap CA issued it' }, replace];
    case 'trust_bundle':
      return [
        {
          page: 'docs/guides/rotate-credentials.md#replace-the-bootstrap-ca',
          when: 'it is the bootstrap CA',
        },
        replace,
      ];
    default:
      return [replace];
  }
}

/** Logs an expiry once at each level of urgency, instead of at every check. */
export class ExpiryLogger {
  readonly #log: Log;
  #lastUrgency: ReadonlyMap<string, number> = new Map();

  constructor(log: Log) {
    this.#log = log;
  }

  tell(expiries: readonly CertificateExpiry[], now: number): void {
    const urgencies = new Map<string, number>();
    for (const ending of expiries) {
      const { key, path, what, consequence, notAfter } = ending;
      const name = `${key} ${what} ${notAfter}`;
      const urgency = expiryWarningLevel(ending, now);
      urgencies.set(name, urgency);
      if (urgency === 0 || urgency === this.#lastUrgency.get(name)) continue;
      const hasEnded = validityStage(ending, now) === 'ended';
      this.#log(
        hasEnded ? 'error' : 'warn',
        hasEnded ? 'a certificate has expired' : 'a certificate expires soon, or is not valid yet',
        { key, file: path, what, ends: formatExpiry(notAfter), left: fromNow(notAfter, now), consequence },
      );
    }
    this.#lastUrgency = urgencies;
  }
}

function formatExpiry(notAfter: number): string {
  return Number.isNaN(notAfter) ? 'at an unreadable time' : new Date(notAfter).toISOString();
}

function expiryOf(root: X509Certificate): number {
  return root.validToDate.getTime();
}
