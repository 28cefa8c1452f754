/** Describes the workloads that are locked out, by their commonest fault. */

import { lastmileLine } from '../../../base/command-hint.ts';
import type { Remedy } from '../../../base/remedy.ts';
import { type Alarm, alarm, type Suspect } from '../../../common/alarms/alarm.ts';
import { SUSPECTS } from '../../../common/alarms/causes.ts';
import type { LockedOut } from './refused-workloads.ts';
import type { Fault, RefusedAttempt } from './served-workload.ts';

export const MAX_ABOUT = 16;
const MAX_NAMED = 3;

const REASONS: Readonly<Partial<Record<Fault, string>>> = {
  'root-expired': 'the root of the certificate has expired',
  'root-removed': 'the root of the certificate was removed from the trust bundle',
  'intermediate-expired': 'an intermediate CA of the certificate has expired',
  'not-yet-valid': "the certificate is not valid yet by this host's clock",
  expired: "the certificate has expired by this host's clock",
  untrusted: 'the certificate does not lead to a trusted root',
  'too-many-connections': 'a connection limit is reached',
};

export function refusedWorkloadAlarms(lockedOut: readonly LockedOut[]): Alarm[] {
  const byReason = Map.groupBy(lockedOut, ({ series }) => reasonOf(series.latest));
  const groups = [...byReason.values()].sort((a, b) => b.length - a.length);
  const [commonest = []] = groups;
  const [first] = commonest;
  if (first === undefined) return [];
  const ids = groups.flat().map(({ workload }) => workload.spiffeId.id);
  const who =
    ids.length === 1 ? '1 recently served workload is' : `${ids.length} recently served workloads are`;
  const share = groups.length > 1 ? `for ${commonest.length} of them, ` : '';
  const summary = `${who} locked out (${named(ids)}): ${share}${reasonOf(first.series.latest)}`;
  const about = ids.slice(0, MAX_ABOUT);
  const facts = { about, summary, remedy: remedyOf(ids), follows: suspectsOf(first) };
  const seenAt = Math.max(...lockedOut.map(({ series }) => series.latestAt));
  return [{ ...alarm('workloads-refused', facts), seenAt }];
}

export function named(ids: readonly string[]): string {
  const rest = ids.length > MAX_NAMED ? ` and ${ids.length - MAX_NAMED} more` : '';
  return `${ids.slice(0, MAX_NAMED).join(', ')}${rest}`;
}

function reasonOf({ fault, outage }: RefusedAttempt): string {
  switch (outage?.fault) {
    case 'keys-unavailable':
      return `logins fail because the broker cannot load the keys of ${outage.provider}`;
    case 'verifier-down':
      return `logins fail because the broker's ${outage.provider} process does not answer`;
    case 'collateral-unusable':
      return `logins fail because a CRL, collateral file or certificate for ${outage.provider} has expired or is unreadable`;
    default:
      return REASONS[fault] ?? `the TLS handshake is refused as \`${fault}\``;
  }
}

function suspectsOf({ workload, series }: LockedOut): Suspect[] {
  const { fault, outage } = series.latest;
  if (outage?.fault === 'keys-unavailable') return [SUSPECTS.keysUnavailable(outage.setting)];
  switch (fault) {
    case 'root-expired':
      return [SUSPECTS.rootInvalid];
    case 'root-removed':
      return [SUSPECTS.bundleEmpty(workload.spiffeId.trustDomain)];
    case 'too-many-connections':
      return [{ ids: ['gateways-down'] }];
    case 'not-yet-valid':
    case 'expired':
    case 'intermediate-expired':
    case 'collateral-unusable':
      return [SUSPECTS.clockWrong];
    default:
      return [];
  }
}

function remedyOf([only, ...others]: readonly string[]): Remedy {
  const repair = { page: 'docs/runbooks/workloads-refused.md', note: 'repair what refuses them' } as const;
  if (only === undefined || others.length > 0) return [repair];
  return [
    repair,
    { command: lastmileLine`freeze workload ${only} --reason '…'`, when: 'the workload is retired' },
  ];
}
